package outbox

import (
	"slices"

	"github.com/stela-db/stela/services/state"
)

// A Draft has the changes of a decision that is being taken. It writes no rows, because the handler may still refuse.
type Draft []Change

// IsPending reports whether an effect has an entry with a key after the changes.
func (d Draft) IsPending(tx *state.Tx, effect, stream, key string) bool {
	for _, c := range slices.Backward(d) {
		if c.Key == key {
			return c.Effect == effect && (c.Op == Start || c.Op == Move)
		}
	}
	e, found := Get(tx, stream, key)
	return found && e.Effect == effect
}

// Resolve returns the key of the pending entry that has an alias, or its argument if there is none.
func (d Draft) Resolve(tx *state.Tx, effect, stream, alias string) string {
	q, _ := QueueOf(tx, effect, stream)
	if alias != "" && (q.HasAliases || slices.ContainsFunc(d, func(c Change) bool { return c.Alias != "" })) {
		for _, e := range d.Pending(tx, effect, stream) {
			if e.Alias == alias {
				return e.Key
			}
		}
	}
	return alias
}

// Pending returns the entries that a queue has after the changes.
func (d Draft) Pending(tx *state.Tx, effect, stream string) []Entry {
	pending := slices.Collect(Queued(tx, effect, stream))
	for _, c := range d {
		if c.Effect != effect {
			continue
		}
		if c.Op == Start {
			pending = append(pending, Entry{Effect: effect, Key: c.Key, Data: c.Data, Due: c.Due, Alias: c.Alias})
		} else if i := slices.IndexFunc(pending, func(e Entry) bool { return e.Key == c.Key }); c.Op == Move {
			pending[i].Due = c.Due
		} else if i >= 0 { // A cancelled call ends too, if its response arrives.
			pending = slices.Delete(pending, i, i+1)
		}
	}
	return pending
}
