// Package compat tests compatibility between releases: the data of every release opens completely, nodes of the previous
// release and of this one work in one cluster during a rolling upgrade, and no name that users depend on disappears without
// an upgrade step.
//
// The previous release is the commit in oldRelease. It is built from the repository's history, unless STELA_OLD_RELEASE
// names a directory with its stela and shop.
//
// testdata has the data of all releases that changed its format. testdata/names.txt lists the names of the previous release,
// and testdata/api.txt is a Go program that uses its whole API. To write them for a new release, add its commit to
// the lists of the tests, and run this before any other change:
//
//	go test ./tests/compat -run 'TestOld|TestNames|TestAPI' -remake
package compat
