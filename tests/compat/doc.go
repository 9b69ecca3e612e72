// Package compat tests compatibility between releases: a data directory of the previous release opens completely, nodes of
// both releases work in one cluster during a rolling upgrade, and no name that users depend on disappears.
//
// The previous release is the commit in oldRelease. It is built from the repository's history, unless STELA_OLD_RELEASE
// names a directory with its stela and shop.
//
// testdata has data of all releases that changed its format. To write that of the previous release again:
//
//	go test ./tests/compat -run 'TestOldFolder|TestOldCopies|TestOldDividedStates|TestOldTakeOver|TestOldPendingCalls' -remake
//
// testdata/names.txt lists the names. A release adds its own and removes none:
//
//	go test ./tests/compat -run TestNames -remake
//
// testdata/api.txt is a Go program that uses the whole API of the releases in apiReleases. After a
// release, add it there and write the program again:
//
//	go test ./tests/compat -run TestAPI -remake
package compat
