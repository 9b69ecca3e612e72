// Package broker is what a node does, whichever protocol asks for it: produce, fetch, list offsets, append to a stream if its
// version is the expected one. It also ties together the parts of a node: the controller, the coordinators of consumer
// groups, and the cleaner.
//
// It knows partitions, batches, producers, streams and who leads; it does not know Kafka's or HTTP's bytes, how Raft agrees,
// nor how the log lies on disk. server/DESIGN.md describes the life of a produce, a fetch and an append.
//
// Promise. An answer without an error means: committed by Raft, which is durable on a majority, and applied on this node. An
// offset never changes its record; offsets of a partition and versions of a stream are dense, in the order in which they were
// acknowledged. A batch of an idempotent producer, and an event with an id that is appended at an expected version, is stored
// once, across leader changes and restarts. A leader's high watermarks never go back. ErrNotLeader means that nothing was
// done, ErrTimedOut that nobody knows.
//
// Concurrency: all exported methods may be called from any goroutine. Each data shard has a sequencer, which decides the order
// while this node leads, a responder, and the state machine, which replication calls. All goroutines end at Close. Locks are
// taken in the order shard, partition, and none is held while waiting for Raft or for time.
//
// Failures: a state machine that meets an entry it did not expect, or an index that cannot be written, ends the node through
// Config.Fatal. What is wrong with one request is an error of that request. Settings bounds the memory that requests take.
//
// Package internal/kinds lists the commands and rows that a data shard stores on disk.
package broker
