// Package parking keeps the records that a service cannot process yet, in its private state.
//
// A parked event belongs to a folded topic, and a parked input to a reaction. Each waits in the queue of a stream, and
// delays the later records of that queue. An input first waits under its own key. Once its streams are known, it may
// wait under each of them instead, as a stream of the service's topic.
//
// A [Lot] owns the queues, their counts, and the holes that parked inputs leave in watermarks. It neither decodes
// records nor decides on them.
package parking
