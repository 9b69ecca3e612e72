// Package polyglot tests Stela's own clients for Go, TypeScript, Python and Java against three real nodes. Each
// client has a driver that runs the steps in testdata/cases.json. `make polyglot` builds them and runs the tests.
package polyglot
