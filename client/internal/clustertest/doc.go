// Package clustertest tests package client against nodes that run inside the test. These tests import
// the server, and Go puts the test dependencies of every imported package into a program's go.sum. In
// package client, they would add Pebble and Raft to that of each user.
package clustertest
