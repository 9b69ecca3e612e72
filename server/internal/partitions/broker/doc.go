// Package broker executes the requests of both front ends, such as produce, fetch and list offsets.
// It also wires up the other parts of a node: the controller, the event store, the coordinators and
// the cleaner. It knows partitions, batches, producers and leaders, but not the protocols of
// clients, the workings of Raft or the files of the log.
//
// A response without an error means that the write is durable on a majority and applied on this
// node. An offset always refers to the same record. Offsets and stream versions are assigned without
// gaps, in the order of acknowledgement, and a leader's high watermarks never decrease. A batch of
// an idempotent producer is stored once, even across leader changes and restarts, and so is an event
// that has an id and an expected version. ErrNotLeader means that a request had no effect, and
// ErrTimedOut that its outcome is unknown.
//
// All exported methods may be called concurrently. Each data shard has a sequencer, which orders
// writes while this node leads, a responder, and a state machine, which replication calls. Close
// stops all goroutines. A shard's lock is taken before a partition's, and no lock is held while
// waiting for Raft or for a timer.
//
// An entry that the state machine cannot apply, or an index that cannot be written, stops the node
// through Config.Fatal. An invalid request fails on its own. Settings bounds the memory of requests.
//
// Package internal/kinds lists the commands and rows that a data shard stores on disk, and
// server/DESIGN.md explains the mechanisms.
package broker
