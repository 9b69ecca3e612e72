// Package client is the Go library of Stela: it produces and consumes records through the Kafka protocol, and appends to, reads and
// replays the streams of the event store.
//
// Producer, Consumer, Reader, Replay and the admin functions use the Kafka API of a cluster (Config.Brokers), through franz-go. Stream
// reads through the HTTP API (Config.HTTP). It appends through the Kafka API, where the appends of many callers to one node share a
// request, and falls back to HTTP.
//
// A stream is all records with one key. Its events are numbered 0, 1, 2 … (the version). An append may state the version that it
// expects the stream to have: of two writers that decided on the same history, one succeeds.
//
// ReadEvents reads the events of all streams of a topic. Client.Subscribe and Stream.Subscribe follow
// a topic or a stream over HTTP, and resume on another node without a gap or a duplicate.
//
// Client.Append writes to several streams atomically. Its Condition guards a decision that rests on
// the events of a Query, which selects by type and tag across streams; ReadQuery reads those events.
//
// A Queue hands the records of a topic to many workers, one record at a time. Queue.Work runs a handler
// for each, and retries those that fail.
//
// Guarantees:
//
//   - Durability: Produce and Append return nil only after the server has synced the records to disk on a majority of the nodes.
//   - Order: the records of one partition, and the events of one stream, arrive in the order in which they were stored. There is no
//     order between partitions.
//   - Retries: Produce is idempotent. Append retries with the same event ids when the outcome is unknown, and the server stores each
//     event once.
//   - Concurrency: everything may be used from any goroutine, except that only one goroutine at a time may poll a Consumer or a
//     Reader. Close ends every goroutine that was started here.
//
// Every call takes a context and retries temporary failures until it ends. A stream that is not at the expected version is a
// *ConflictError, with the actual version and the events that the writer has not seen. Any other error response of the HTTP API is a
// *StatusError.
package client
