// Package kinds is the registry of the numbers that identify calls between nodes (calls.go),
// commands in Raft entries (commands.go) and rows of a data shard in the index (rows.go). The
// comments on the commands and rows are the reference for what a shard stores on disk.
//
// Nodes of different releases exchange these numbers and read them from disk, so a released number
// is never changed or reused. To add a kind, declare it here and list it in kinds_test.go.
package kinds
