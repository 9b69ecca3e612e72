package timers

import (
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// A Turn is the place of an input among the timers of its stream. An input with the zero value waits for no timer.
type Turn struct {
	// At is when the input was written or sent. The timers that were due by then come first. See also Advance.
	At time.Time
	// Topic and Partition are those of a record. The records of one partition never overtake each other.
	Topic     string
	Partition int32
	// Deadline ends the wait of a command. It is zero for other inputs.
	Deadline time.Time
	// IsOwner says that this instance has the stream's parked inputs. Others rely on its notes.
	IsOwner bool
	// Behind is the timer that the input has to wait for, once Order has found one.
	Behind *Timer

	tried []Timer // timers that had their turn, and may have stayed pending
}

// Pass says that a timer has had its turn, so the input does not wait for it again.
func (t *Turn) Pass(timer Timer) { t.tried = append(t.tried, timer) }

// Advance moves the turn of a command to the time of its decision, which is the time that its handler sees. A timer
// that becomes due at that very time does not count, or one that always continues at once would keep commands out.
func (t *Turn) Advance(now time.Time) {
	if at := now.Add(-time.Nanosecond); !t.Deadline.IsZero() && at.After(t.At) {
		t.At = at
	}
}

// Sort orders the tasks of a stream by their turns. A record stays behind the earlier ones of its partition.
func Sort[T Task](tasks []T) {
	latest, times := map[inputPartition]time.Time{}, make(map[*Turn]time.Time, len(tasks))
	for _, task := range tasks {
		turn := task.Turn()
		at, partition := turn.At, inputPartition{turn.Topic, turn.Partition}
		if turn.Topic != "" && at.Before(latest[partition]) {
			at = latest[partition]
		}
		latest[partition], times[turn] = at, at
	}
	slices.SortStableFunc(tasks, func(a, b T) int { return times[a.Turn()].Compare(times[b.Turn()]) })
}

// An Order compares the inputs of one stream with its timers, within one transaction.
type Order struct {
	Tx     *state.Tx
	Names  []Name
	Stream string
	Now    time.Time
	// HasParked reports whether this instance has parked an input for a stream that was written before a time.
	HasParked func(tx *state.Tx, stream string, before time.Time) bool

	isQuiet bool // No timer is due by Now, so the inputs of a batch share one lookup.
}

// Changed tells the order that a decision has started, moved or ended timers.
func (o *Order) Changed() { o.isQuiet = false }

// Blocks reports whether a timer has to fire before an input, and sets the turn's Behind to the earliest such timer.
func (o *Order) Blocks(turn *Turn) bool {
	turn.Behind = nil
	if o.isQuiet || turn.At.IsZero() {
		return false
	}
	turn.Advance(o.Now)
	o.isQuiet = true
	for _, name := range o.Names {
		e, found := outbox.FirstDue(o.Tx, name.Effect, o.Stream, o.Now, func(e *outbox.Entry) bool {
			o.isQuiet = false
			return !o.isStuck(e, turn)
		})
		if found && !e.Due.After(turn.At) && (turn.Behind == nil || e.Due.Before(turn.Behind.Due)) {
			turn.Behind = &Timer{name, outbox.Alarm{Key: e.Key, Due: *e.Due, Correlation: e.Correlation, TraceParent: e.TraceParent}, o.Stream}
		}
	}
	return turn.Behind != nil
}

// isStuck reports whether a due timer cannot fire, and therefore blocks nothing.
func (o *Order) isStuck(e *outbox.Entry, turn *Turn) bool {
	note := outbox.ProgressOf(o.Tx, o.Stream, e.Key).Note
	return note != nil && (note.State == outbox.Failing || !turn.IsOwner) || o.HasParked(o.Tx, o.Stream, *e.Due) ||
		slices.ContainsFunc(turn.tried, func(t Timer) bool { return t.is(e.Key, *e.Due) })
}
