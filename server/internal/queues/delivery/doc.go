// Package delivery decides which records of a partition a queue delivers, to whom and when.
//
// A State belongs to one queue and one partition. It has a cursor, and spans of the offsets below the
// cursor that are not settled yet. All other offsets below the cursor are settled, and those from
// the cursor on have never been looked at, so a backlog costs no memory.
//
// Only the partition's leader has a State. It decides ahead of what is committed, and Flush turns its
// decisions into a command. Replicas apply that command with Apply, which writes and deletes rows
// without reading batches, clocks or configs. A lock reaches the rows only after a moment, and that of a
// Kafka session never does. Without it, a new leader delivers the record again and counts no attempt.
//
// Each command lists only what has changed since the previous one. The caller must therefore commit
// all commands of a State in order, and discard the State as soon as one fails.
//
// The package does no I/O, and a State must not be used concurrently. Package queue runs it.
package delivery
