// Package servicecmd is the command line of a program that is built with the framework: its flags, its help and its subcommands.
//
// It knows a program only as a [Program], and a running instance only through the operations API.
package servicecmd
