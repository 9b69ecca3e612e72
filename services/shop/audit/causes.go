package audit

import "cmp"

// commandOrigin is the ce_causationorigin of an event that a command or a timer caused.
const commandOrigin = "command"

// checkCause checks that an event's cause is in the log and can have led to it. Since each type
// has only certain causes, this also proves that a dispatched order was reserved, paid and placed.
func (a *auditor) checkCause(f *fact) {
	if f.late || !needsCause(f) {
		return
	}
	switch cause := a.causeOf(f); {
	case cause == nil:
		a.blame(Causes, f, "names the cause %q, but the log has no %v with that id", f.cause, rules[f.kind].causes)
	case cause.order == "" && !cause.erased:
		a.blame(Causes, f, "names a cause that is no valid order")
	case f.order != "" && cause.order != "" && cause.order != f.order:
		a.blame(Causes, f, "names a cause that belongs to order %s", cause.order)
	case !cause.erased && cmp.Or(f.start, cause).correlation != f.correlation:
		a.blame(Causes, f, "has the correlation id %q, but its cause has %q", f.correlation, cmp.Or(f.start, cause).correlation)
	}
}

// needsCause reports whether an event's cause must be in a topic. Commands and timers are in none,
// but they lead to only a few types, so no other event can excuse itself with its origin.
func needsCause(f *fact) bool {
	switch f.kind {
	case stockReceived:
		// Older releases wrote no origin, so their deliveries look like goods made for an order.
		return f.origin != commandOrigin && f.origin != ""
	case orderCancelRequested:
		return f.origin != commandOrigin
	}
	return len(rules[f.kind].causes) > 0
}

// causeOf returns an event's cause, or nil if no event of a suitable type has its id.
func (a *auditor) causeOf(f *fact) *fact {
	for _, kind := range rules[f.kind].causes {
		if cause := a.byID[topicKey{rules[kind].topic, f.cause}]; cause != nil && cause.kind == kind {
			return cause
		}
	}
	return nil
}
