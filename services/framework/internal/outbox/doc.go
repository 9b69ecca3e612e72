// Package outbox keeps the calls and timers that handlers have started.
//
// A decision's changes are one record of its stream, which precedes its events in the same append. The rows
// here are folded from those records alone. They do not depend on a service's folds or declarations, so no
// release can start, change or end anything by folding.
//
// A record may also have notes, which say why a call has not ended.
//
// An effect is the name of a call or a timer with its kind, such as "call:charge".
package outbox
