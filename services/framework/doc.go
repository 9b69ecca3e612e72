// Package framework runs event-sourced services. [NewEntity] declares one on plain Go types:
//
//   - [Event] says how an event changes the state of its stream. [Upcast] converts one of an old type.
//   - [Command] decides on a request, and appends events or returns [Refuse].
//   - [On] decides on an event of another topic, from any writer. [Entity.Trust] admits only
//     the topic's owner, and [OnForeign] decides on the other records. [OnEach] reaches several streams.
//   - [NewCall] declares an external call, and [NewTimer] a timer. A handler starts one much as it appends
//     an event, and the log remembers it until its own handler has decided on the response or at the due time.
//   - [Backfill] declares a decision that each existing stream takes once.
//
// [NewReadModel] and [Project] fold other topics into rows. Package frameworktest tests both kinds
// without a server. An entity's state is one row per stream, read and written with each event, so
// keep it small and put what grows into [Rows]. [Main] and [App] make a service a program.
//
// A changed release is checked against the earlier ones and the stored events. It exits if it would
// repeat an effect or misread events, and names the line that declares the intent, such as
// [Entity.RenamedFrom] or [Entity.RetireCall].
//
// Fields of type personal.Value are encrypted when their event is appended, and stay encrypted in
// the state. [Decider.Open], calls and the routes of [Main] decrypt them.
//
// # How a service works
//
// A service owns a topic, decides what to append to it when something happens elsewhere, and folds the topic into its
// private state. An entity's declarations make a [Definition], which has three pure functions:
//
//	input topics → Stream → Decide → append to the own topic, expecting a version
//	                          ↑                                  ↓
//	                    private state  ←  Fold  ←  the own topic, as read back
//
// Three mechanisms make it correct when a service crashes, repeats inputs or runs twice:
//
//  1. Decide uses only the state of the stream that it appends to, and the append expects the version of that state. After a conflict
//     the service catches up and decides again.
//  2. An event's id is derived from its cause. A decision that is taken twice is appended once: the server recognizes the ids at the
//     expected version, and after that the service finds the cause in its state and skips the input.
//  3. An event records how far its stream has read its input's partition, so an earlier input that
//     was refused or changed nothing is not decided on again.
//
// State and checkpoint change atomically. A stream's events are those of a run that decides on each input once, in partition order.
// An external call is made at least once, after its intent is in the log, and always with the same idempotency key. Folds cannot make
// calls. The inputs in memory are bounded in number and bytes. A service starts to decide when it has folded its topic up to the end
// that the topic had at the start.
//
// A command is recognized by its stream and id, and an input of a topic also by that topic and its
// key. A repeat also has the same type and data: another input is new, and another command fails with [ErrKeyReused].
// Only the ids of inputs that led to events are remembered. Each command gets its own [Result]. Before a service rejects an
// input or does nothing about it, it confirms at the log that its state is current.
//
// A record whose source is not the Writer of its topic is foreign. Fold never gets it, and Decide
// only if Stream returns a stream for it. [Status] counts the foreign records that were skipped.
//
// While the log is unavailable, a service waits. An input that Decide rejects is logged and recorded, and blocks nothing. An event that
// cannot be processed, because its type is unknown, it cannot be decoded, or Fold or Decide fails, is parked: it and all later events of
// its key wait in the private state, no decision is taken and no call is made for that key, and other keys go on. Inputs of Unordered
// topics are parked individually. Parked events are retried at every start. A lost private state is rebuilt from the log.
//
// Truncating a stream changes no state. Erasing events ends their stream: see Definition.Erase and
// [RefusalErased]. Markers and erased events in input topics are skipped.
//
// The instances of a service divide the partitions of its topic, and with them inputs, calls and
// timers. They share checkpoints and dropped events through Definition.CheckpointTopic.
//
// Core is the same without goroutines, network and clock, for tests and simulations.
package framework
