// Package jsonmembers looks at the JSON of an input without decoding it. A [Layout] says which members a Go type needs,
// and [Digest] tells a repeated input from another one with the same id.
package jsonmembers
