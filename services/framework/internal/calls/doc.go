// Package calls makes the external calls that a service's state says are pending.
//
// A [Worker] has the calls of one name. It owns their schedule: which stream is next, how many attempts run at
// once, when a failed one is repeated, and when a call is given up. It reaches the state, the other side and the
// log only through a [Service].
//
// A call that succeeds costs no record beyond its start and its end. Everything else is a [Report], which a decision
// turns into a note in the call's stream. Giving up is such a report too, whoever asks for it, and the worker that
// finds the note passes it to the handler. A worker therefore keeps nothing that the next owner needs, except a
// response that cannot be stored.
package calls
