package client

import (
	"bytes"
	"slices"
)

// lend returns a copy of a history that a command may change. It reuses the copy that an earlier command got, and
// replaces the events that this command has changed, because comparing is many times cheaper than copying.
func lend(history, used []Event) []Event {
	for i := range used {
		if !used[i].equals(&history[i]) {
			appendCopies(used[:i], history[i:i+1]) // This overwrites used[i].
		}
	}
	return appendCopies(used, history[len(used):])
}

// appendCopies appends copies of events that share no changeable memory with them.
func appendCopies(copies, events []Event) []Event {
	copies = append(copies, events...)
	added := copies[len(copies)-len(events):]
	pack(added, func(e *Event) *[]byte { return &e.Data })
	pack(added, func(e *Event) *[]byte { return &e.Record })
	pack(added, func(e *Event) *[]Attribute { return &e.Extensions })
	pack(added, func(e *Event) *[]string { return &e.Typed })
	return copies
}

// pack moves one field of all events into a new array. The processor then reads ahead while lend compares them,
// which makes that three times as fast for a history that has left its caches.
func pack[T any](events []Event, field func(*Event) *[]T) {
	size := 0
	for i := range events {
		size += len(*field(&events[i]))
	}
	all := make([]T, size)
	for i := range events {
		if part := field(&events[i]); *part != nil {
			n := copy(all, *part)
			*part, all = all[:n:n], all[n:]
		}
	}
}

func (e *Event) equals(o *Event) bool {
	return e.ID == o.ID && e.Type == o.Type && e.Source == o.Source && e.Subject == o.Subject && e.ContentType == o.ContentType &&
		e.Time == o.Time && // Unlike Equal, this also notices a changed zone.
		e.Version == o.Version && e.Offset == o.Offset && e.Format == o.Format && e.Unchecked == o.Unchecked &&
		(e.Data == nil) == (o.Data == nil) && bytes.Equal(e.Data, o.Data) && bytes.Equal(e.Record, o.Record) &&
		slices.Equal(e.Extensions, o.Extensions) && slices.Equal(e.Typed, o.Typed)
}
