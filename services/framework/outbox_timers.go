package framework

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/framework/internal/timers"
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
// stream's current state and the payload. Decider.InputTime is the due time that a handler has given it, even if an
// operator has moved it since. The decision ends the timer, even if it appends nothing. Refuse ends it too, and raises
// an alert. After any other error the handler runs again, with a growing delay of up to 30 s. For a recurring timer,
// let the handler start the next one or move its own. The decision fails if the next one has the same past due time and
// the same payload.
//
// Even after an outage, a timer fires after its stream's inputs that were written before it was due, and before later
// inputs and commands. Those do not wait for a timer whose handler fails, or that waits for a parked input.
// The personal values of a payload need Decider.Open.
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

// Move gives a timer another due time, and reports whether it was pending. A timer's handler may move its own timer,
// whose key is Decider.InputID. That timer then fires again, with the same key and payload.
func (t *Timers[P]) Move(d *Decider, key string, due time.Time) bool {
	own := d.firing
	if own == nil || own.Effect != t.name.stored() || key != d.inputID || !t.name.isUsableBy(d) {
		return t.name.change(d, outbox.Move, t.storedKey(d, key), t.checkDue(d, due))
	}
	// A stream decides once on each key, and derives the keys of the handler's calls from it. The next firing
	// therefore needs another key in the log.
	d.firing = nil
	t.name.addStart(d, own.Data, t.checkDue(d, due))
	d.changes[len(d.changes)-1].Alias = key
	return true
}

// storedKey returns the key in the log for one that the program knows.
func (t *Timers[P]) storedKey(d *Decider, key string) string {
	return d.changes.Resolve(d.tx, t.name.stored(), d.stream, key)
}

// Cancel keeps a timer from firing, and reports whether it was pending.
func (t *Timers[P]) Cancel(d *Decider, key string) bool {
	return t.name.change(d, outbox.Cancel, t.storedKey(d, key), nil)
}

// CancelAll is Cancel for all of the stream's pending timers of this name.
func (t *Timers[P]) CancelAll(d *Decider) { t.name.cancelAll(d) }

// Pending returns the stream's pending timers in the order of their starts. It includes the changes of this
// decision, so the handler of a timer does not find its own.
func (t *Timers[P]) Pending(d *Decider) (timers []PendingTimer[P]) {
	for _, e := range t.name.pending(d) {
		timers = append(timers, PendingTimer[P]{cmp.Or(e.Alias, e.Key), withFixedOffset(*e.Due), readEntry[P](d, &e)})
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

// fire runs the handler, unless a decision has cancelled or moved the timer since its alarm was read. A timer that has
// moved needs a new turn even if it is still due, because more inputs may come before it.
func (t *outboxTimer[S]) fire(d *Decider, s S, alarm outbox.Alarm) (Decision, error) {
	e, isPending := outbox.Get(d.tx, d.stream, alarm.Key)
	if !isPending || !e.Due.Equal(alarm.Due) || e.Due.After(d.now) {
		return Decision{}, nil
	}
	d.firing, d.inputID = &e, cmp.Or(e.Alias, e.Key)
	d.inputTime = withFixedOffset(*cmp.Or(outbox.ProgressOf(d.tx, d.stream, e.Key).InputTime, e.Due))
	decision, err := t.end(d, e.Key, func() error {
		if err := t.handle(d, s, e.Data); err != nil {
			return err
		}
		return t.checkAdvance(d, &e)
	})
	if decision.Aside != "" {
		decision.changes = append(decision.changes, t.refusal(d, e.Key, decision.Aside))
	}
	return decision, err
}

// refusal returns the note that tells readers of the log a refused timer from one that has done its work. The note
// follows the timer's end, so it changes no row.
func (t *outboxTimer[S]) refusal(d *Decider, key, reason string) outbox.Change {
	before := outbox.NoteOf(d.tx, t.stored(), d.stream, key)
	report := calls.Report{State: outbox.Refused, HandlerErr: errors.New(reason)}
	note, _ := report.After(&before, d.now, calls.Privacy{OfHandler: d.keys != nil})
	note.Effect, note.Key = t.stored(), key
	return note.Change()
}

// checkAdvance fails if the handler of a timer has started that timer again unchanged. It would repeat its
// period, with any payment in it, as fast as the service can decide.
func (t *outboxTimer[S]) checkAdvance(d *Decider, fired *outbox.Entry) error {
	repeats := func(c outbox.Change) bool {
		return c.Op == outbox.Start && c.Effect == fired.Effect && c.Due.Equal(d.inputTime) &&
			bytes.Equal(c.Data, fired.Data)
	}
	// With a simulated clock, a handler that continues at Now also passes its own due time.
	if d.inputTime.Equal(d.now) || !slices.ContainsFunc(d.changes, repeats) {
		return nil
	}
	return fmt.Errorf("timer %s starts itself again with its own due time %s and the same payload: pass a later time, or Now to continue at once",
		t.name, d.inputTime.Format(time.RFC3339))
}

// A dueTimer is the value of a timer's input, whose id is the key of the timer.
type dueTimer struct{ timers.Timer }

// timerCause returns the cause of a timer's events.
func timerCause(stream, name, key string) state.Cause {
	return state.Cause{Stream: stream, ID: key, Origin: "timer-" + name}
}

// Timers yields the inputs of the pending timers, earliest first. An input's Time is the due time.
func (c *Core) Timers(tx *state.Tx) iter.Seq[Input] {
	return func(yield func(Input) bool) {
		for t := range timers.All(tx, c.timers) {
			if !yield(timerInput(&t)) {
				return
			}
		}
	}
}
