// Package routing makes all instances and releases of a service send an input to the same streams.
// Causes, watermarks and ownership are all by stream, so two instances that disagreed would both decide
// on an input, or each leave it to the other.
//
// A Rule is data, which any release can apply, so it is stored once. A function can be neither stored nor
// compared, so its result for each input is stored before any decision, and the first result counts. The
// same goes for a reaction whose rule has changed, since instances with either rule may be running.
//
// All of this is in one event store topic. It is separate from the checkpoints, which operators delete
// to have the inputs read again.
package routing
