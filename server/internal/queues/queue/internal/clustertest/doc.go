// Package clustertest tests package queue on nodes that run inside the test. Beside that package's own
// tests, these would make Go compile the rest of the server a second time.
package clustertest
