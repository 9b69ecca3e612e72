// Package tidy tests the rules of this repository: which package
// may import which, what is not allowed in code, and
// that the documentation matches the code.
//
// The tests parse the source text but do not type-check it, so a reader can check
// each rule by eye. Run them with
//
//	go test ./tests/tidy
//
// If a rule has to be broken somewhere, add it to the table exceptions with
// the reason. An exception that is no longer needed is an error too.
package tidy
