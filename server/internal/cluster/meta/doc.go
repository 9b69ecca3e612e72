// Package meta is the state machine of the cluster's metadata: topics and where their partitions live, configs, brokers,
// producer ids.
//
// It checks and decides the requests of Kafka's clients, and has the catalog of configs with
// their types, defaults and documentation. It knows nothing of replication, of leaders, or of the data in partitions.
//
// Handle turns a request into records. They change nothing until they are committed and replayed (Replay), in the same
// way on every node. The state is a View. It is immutable and consists of sorted maps that share unchanged parts, so that
// readers need no lock, and the cost of a change depends on the change, not on the size of the state. The partitions that a topic
// gets at once are one range of numbers.
//
// Guarantees: partition numbers are assigned in order of creation and never reused; the number and the shard of a partition
// never change. Replay accepts every record that Handle returned, provided that Handle ran on a Fork with all records that are replayed before.
// Malformed records and rows are an error, never a panic, and change nothing.
//
// Concurrency: a StateMachine must be used by one goroutine at a time; views may be read by any.
//
// The formats of records and rows are in record.go and topic.go.
package meta
