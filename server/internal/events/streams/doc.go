// Package streams holds the rules of event streams: the records of one key on an event-store topic, numbered from version 0
// without gaps.
//
// A Batch says which streams the records of a Kafka batch belong to. On the leader of a shard, the Sequencer compares it with
// what the streams have: the expected versions, and the ids of events that were stored before. It then gives the new events
// their versions. On every replica, Heads asserts that these are the next ones.
//
// Promise. An event with an id that is appended again at the version where it is, or while it is among the stream's newest 32
// events, is recognized and not stored again: across leader changes, and when it comes in another batch. An event is
// identified by its CloudEvents id and source together. A retry must also have the same type and data, or only the same type
// if the stored event is erased. An append that is no retry is rejected. A Kafka producer's record is stored instead,
// because stream processors give each of their outputs the id of its input.
//
// The package decides only: it proposes nothing, and knows neither who leads nor who asks. Sequencer and Heads are for one
// goroutine each. Errors wrap those of internal/apierr.
package streams
