// Package testpostgres runs a real PostgreSQL server for a test. It uses the installed programs, with
// a directory and a loopback port of its own.
package testpostgres
