// Package schemacmd has the command 'stela schema', which manages the built-in schema registry.
package schemacmd
