// Package compat tests compatibility between releases: the data of every release opens completely, nodes of the previous
// release and of this one work in one cluster during a rolling upgrade, and no name that users depend on disappears without
// an upgrade step.
//
// The previous release is the commit in oldRelease. It is built from the repository's history, unless STELA_OLD_RELEASE
// names a directory with its stela and shop.
//
// testdata has the data of all releases that changed its format. To write that of a new release, add its commit to
// the lists of the tests, and run this before any other change:
//
//	go test ./tests/compat -run TestOld -remake
//
// testdata/names.txt lists the names that users depend on, and testdata/api.txt is a Go program that uses the whole API.
// Both are written from this tree, which forgets the names that are gone. So first let the tests pass, and then run:
//
//	go test ./tests/compat -run 'TestNames|TestAPI' -remake
package compat
