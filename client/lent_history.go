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
			used[i] = history[i].clone()
		}
	}
	for i := len(used); i < len(history); i++ {
		used = append(used, history[i].clone())
	}
	return used
}

func (e *Event) clone() Event {
	c := *e
	c.Data, c.Record, c.Extensions, c.Typed = slices.Clone(e.Data), slices.Clone(e.Record), slices.Clone(e.Extensions), slices.Clone(e.Typed)
	return c
}

func (e *Event) equals(o *Event) bool {
	return e.ID == o.ID && e.Type == o.Type && e.Source == o.Source && e.Subject == o.Subject && e.ContentType == o.ContentType &&
		e.Time == o.Time && // Unlike Equal, this also notices a changed zone.
		e.Version == o.Version && e.Offset == o.Offset && e.Format == o.Format && e.Unchecked == o.Unchecked &&
		(e.Data == nil) == (o.Data == nil) && bytes.Equal(e.Data, o.Data) && bytes.Equal(e.Record, o.Record) &&
		slices.Equal(e.Extensions, o.Extensions) && slices.Equal(e.Typed, o.Typed)
}
