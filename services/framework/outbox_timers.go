package framework

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// lastDue is the latest time that has JSON.
var lastDue = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)

// Timers are the timers of one name, with payloads of type P. The handlers of their entity start, move
// and cancel them. Each method concerns the stream that is decided on, and takes effect with the decision.
type Timers[P any] struct{ name *outboxName }

// A PendingTimer has been started, and has neither fired nor been cancelled.
type PendingTimer[P any] struct {
	Key     string
	Due     time.Time
	Payload P
}

// NewTimer declares a timer that handlers start with [Timers.Start]. At its due time, handle decides once with the
// stream's current state and the payload. Decider.InputTime is the due time. The decision ends the timer, even if it
// appends nothing or returns Refuse. After any other error the handler runs again, with a growing delay of up
// to 30 s. For a recurring timer, let the handler start the next one. The decision fails if the next one has
// the same past due time and the same payload.
//
// A timer waits until the entity has caught up with the topics of On, and fires late after an outage, so
// commands must check deadlines with Decider.Now. The personal values of a payload need Decider.Open.
//
// A release that no longer declares a pending timer is rejected, unless it has Entity.RetireTimer. That includes
// a rollback, so declare a timer one release before the first handler starts it.
func NewTimer[S, P any](c *Entity[S], name string, handle func(d *Decider, s S, payload P) error) *Timers[P] {
	n, _ := declareOutbox[P](c, deploy.Timer, name)
	c.outbox.timers = append(c.outbox.timers, outboxTimer[S]{n, func(d *Decider, s S, data []byte) error {
		payload, err := readStored[P](name, data)
		if err != nil {
			return err
		}
		return handle(d, s, payload)
	}})
	return &Timers[P]{n}
}

// Start starts a timer and returns its key. The stream's other timers of this name stay. A due time in the
// past fires at once. The payload is stored like the request of a call. If that is not possible, or if due is the
// zero time, the decision fails.
func (t *Timers[P]) Start(d *Decider, due time.Time, payload P) (key string) {
	return start(d, t.name, payload, t.checkDue(d, due))
}

// Move gives a timer another due time, and reports whether it was pending. A timer whose handler is running is
// not, so that handler has to start a new one.
func (t *Timers[P]) Move(d *Decider, key string, due time.Time) bool {
	return t.name.change(d, outbox.Move, key, t.checkDue(d, due))
}

// Cancel keeps a timer from firing, and reports whether it was pending.
func (t *Timers[P]) Cancel(d *Decider, key string) bool {
	return t.name.change(d, outbox.Cancel, key, nil)
}

// CancelAll is Cancel for all of the stream's pending timers of this name.
func (t *Timers[P]) CancelAll(d *Decider) { t.name.cancelAll(d) }

// Pending returns the stream's pending timers in the order of their starts. It includes the changes of this
// decision, so the handler of a timer does not find its own.
func (t *Timers[P]) Pending(d *Decider) (timers []PendingTimer[P]) {
	for _, e := range t.name.pending(d) {
		timers = append(timers, PendingTimer[P]{e.Key, withFixedOffset(*e.Due), readEntry[P](d, &e)})
	}
	return timers
}

// checkDue returns the due time to store.
func (t *Timers[P]) checkDue(d *Decider, due time.Time) *time.Time {
	if !due.After(time.Time{}) {
		d.fail(fmt.Errorf("timer %s is given the zero time: pass a due time, or leave the timer out", t.name.name))
	}
	if due.After(lastDue) {
		due = lastDue
	}
	return new(withFixedOffset(due))
}

// withFixedOffset keeps a time's offset from UTC if JSON can hold it. In UTC, the start of a month in Berlin would be in
// the previous month. It drops the zone's rules, which the JSON decoder adds only on machines in that zone.
func withFixedOffset(t time.Time) time.Time {
	_, offset := t.Zone()
	if _, err := t.MarshalJSON(); err != nil || offset == 0 || offset%60 != 0 {
		return t.UTC()
	}
	return t.In(time.FixedZone("", offset))
}

type outboxTimer[S any] struct {
	*outboxName
	handle func(d *Decider, s S, payload []byte) error
}

// fire runs the handler, unless a decision has cancelled or moved the timer since its alarm was read.
func (t *outboxTimer[S]) fire(d *Decider, s S, key string) (Decision, error) {
	e, isPending := outbox.Get(d.tx, d.stream, key)
	if !isPending || e.Due.After(d.now) {
		return Decision{}, nil
	}
	d.inputTime = withFixedOffset(*e.Due)
	return t.end(d, key, func() error {
		if err := t.handle(d, s, e.Data); err != nil {
			return err
		}
		return t.checkAdvance(d, &e)
	})
}

// checkAdvance fails if the handler of a timer has started that timer again unchanged. It would repeat its
// period, with any payment in it, as fast as the service can decide.
func (t *outboxTimer[S]) checkAdvance(d *Decider, fired *outbox.Entry) error {
	repeats := func(c outbox.Change) bool {
		return c.Op == outbox.Start && c.Effect == fired.Effect && c.Due.Equal(*fired.Due) && bytes.Equal(c.Data, fired.Data)
	}
	// With a simulated clock, a handler that continues at Now also passes its own due time.
	if fired.Due.Equal(d.now) || !slices.ContainsFunc(d.changes, repeats) {
		return nil
	}
	return fmt.Errorf("timer %s starts itself again with its own due time %s and the same payload: pass a later time, or Now to continue at once",
		t.name, d.inputTime.Format(time.RFC3339))
}

// dueInputs yields the inputs of the timers with this name, earliest first.
func (n *outboxName) dueInputs(tx *state.Tx) iter.Seq[Input] {
	return func(yield func(Input) bool) {
		for stream, a := range outbox.Alarms(tx, n.stored()) {
			in := event.StoredEvent{
				Partition: -1, Offset: -1, Version: -1, Stream: stream, Type: n.name, Time: a.Due.UTC(),
				ID: a.Key, Correlation: a.Correlation, TraceParent: a.TraceParent, Data: named{n.name, dueTimer{n.name}},
			}
			if !yield(Input{StoredEvent: in}) {
				return
			}
		}
	}
}

// touchOutbox advances the alarm to the due times in folded records.
func (l *timerLoop) touchOutbox(records []client.Record) {
	for i := range records {
		if !outbox.IsRecord(&records[i]) {
			continue
		}
		changes, _ := outbox.Decode(records[i].Value) // The fold has parked a record that cannot be decoded.
		for _, c := range changes {
			if c.Due != nil {
				l.alarm.advance(*c.Due)
			}
		}
	}
}

// A dueTimer is the value of a timer's input, whose id is the key of the timer.
type dueTimer struct{ name string }

// timerCause returns the cause of a timer's events.
func timerCause(stream, name, key string) state.Cause {
	return state.Cause{Stream: stream, ID: key, Origin: "timer-" + name}
}

// Timers yields the inputs of the pending timers, earliest first. An input's Time is the due time.
func (c *Core) Timers(tx *state.Tx) iter.Seq[Input] {
	all := func(func(Input) bool) {}
	for _, n := range c.definition.outboxTimers {
		all = mergeByTime(all, n.dueInputs(tx))
	}
	return all
}

// mergeByTime merges two sequences that are sorted by time.
func mergeByTime(left, right iter.Seq[Input]) iter.Seq[Input] {
	return func(yield func(Input) bool) {
		next, stop := iter.Pull(left)
		defer stop()
		l, more := next()
		for r := range right {
			for ; more && !l.Time.After(r.Time); l, more = next() {
				if !yield(l) {
					return
				}
			}
			if !yield(r) {
				return
			}
		}
		for more && yield(l) {
			l, more = next()
		}
	}
}
