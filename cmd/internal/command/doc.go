// Package command has what the command lines share: reporting errors, flag values from the
// environment or a file, printing results, and the operations on topics, groups, configs and ACLs,
// which stela's commands and Kafka's scripts print in their own formats.
//
// An error is one line that begins in lower case, with the cause and the next step. The exit status is 1 for a failure
// and 2 for wrong usage.
package command
