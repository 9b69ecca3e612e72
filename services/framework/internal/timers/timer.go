package timers

import (
	"iter"
	"time"

	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// A Name is the declaration of a timer.
type Name struct {
	Declared string // in this release
	Effect   string // in the log
}

// A Timer is pending in a stream.
type Timer struct {
	Name
	outbox.Alarm

	Stream string
}

// All yields the timers with some names, earliest first.
func All(tx *state.Tx, names []Name) iter.Seq[Timer] {
	if len(names) == 0 {
		return func(func(Timer) bool) {}
	}
	last := names[len(names)-1]
	return func(yield func(Timer) bool) {
		next, stop := iter.Pull(All(tx, names[:len(names)-1]))
		defer stop()
		other, more := next()
		for stream, alarm := range outbox.Alarms(tx, last.Effect) {
			for ; more && !other.Due.After(alarm.Due); other, more = next() {
				if !yield(other) {
					return
				}
			}
			if !yield(Timer{last, alarm, stream}) {
				return
			}
		}
		for more && yield(other) {
			other, more = next()
		}
	}
}

// Turn returns the timer's own place among the inputs of its stream, which is just before its due time.
func (t *Timer) Turn() Turn { return Turn{At: t.Due.Add(-time.Nanosecond)} }

// is compares the due time too, because a timer that has moved needs another turn.
func (t *Timer) is(key string, due time.Time) bool { return t.Key == key && t.Due.Equal(due) }
