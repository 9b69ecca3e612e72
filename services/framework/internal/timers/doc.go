// Package timers fires the timers of an entity, and orders them with its other inputs.
//
// A timer fires after the inputs of its stream that were written before it was due, and before later inputs and
// commands. A late timer therefore sees the state that a punctual one would have seen. Its turn follows from its
// present due time, and a command's from the time of its decision.
//
//   - [Order] finds the timer that has to fire before an input.
//   - [Holds] keeps such inputs, and fires that timer out of turn.
//   - [Horizon] knows when no earlier input can still arrive.
//   - [Loop] fires all other timers.
//
// The package outbox stores the timers. The framework decides on them, in the queues of their streams.
package timers
