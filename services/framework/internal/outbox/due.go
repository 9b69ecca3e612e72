package outbox

import (
	"slices"
	"time"

	"github.com/stela-db/stela/services/state"
)

// shortQueue is the number of a queue's timers that are quicker to visit than to scan.
const shortQueue = 8

// dueKeys has the keys of a queue's timers from the number shortQueue on, by stream, effect, due time and number. Earlier
// releases do not write these rows, so they are outside the digest. The table has a name that those releases know.
var dueKeys = state.NewLocalTable[string]("result")

func (e *Entry) dueKey(stream string) []string {
	return append([]string{stream}, e.alarmKey(stream)[:3]...)
}

func (e *Entry) index(tx *state.Tx, stream string) {
	if e.Due != nil && e.Number >= shortQueue {
		dueKeys.Put(tx, e.Key, e.dueKey(stream)...)
	}
}

func (e *Entry) isIndexed(tx *state.Tx, stream string) (found bool) {
	if e.Due != nil && e.Number >= shortQueue {
		_, found = dueKeys.Get(tx, e.dueKey(stream)...)
	}
	return found
}

// FirstDue returns the earliest of a stream's timers of one effect that is due at a time and that accept takes.
// Its cost does not grow with the number of timers that are due later.
func FirstDue(tx *state.Tx, effect, stream string, at time.Time, accept func(*Entry) bool) (first Entry, found bool) {
	consider := func(e Entry) bool {
		if e.Due.After(at) || !accept(&e) {
			return false
		}
		if !found || e.Due.Before(*first.Due) {
			first, found = e, true
		}
		return true
	}
	visited, isIndexed := 0, false
	for e := range Queued(tx, effect, stream) {
		// The timers that an earlier release has folded are not in the index, and come before those that are.
		visited++
		if isIndexed = visited > shortQueue && e.isIndexed(tx, stream); isIndexed {
			break
		}
		consider(e)
	}
	if !isIndexed {
		return first, found
	}
	for row, key := range dueKeys.Scan(tx, stream, effect) {
		e, isPending := entries.Get(tx, stream, key)
		if isPending && slices.Equal(row, e.dueKey(stream)) && (e.Due.After(at) || consider(e)) {
			break
		}
	}
	return first, found
}
