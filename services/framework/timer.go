package framework

import (
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// timerRows has a row for each timer that is set, by due time, stream and name.
var timerRows = state.NewTable[timerState]("timer")

// dueText returns a time in a form that sorts as text.
func dueText(due time.Time) string { return due.UTC().Format("2006-01-02T15:04:05.000000000Z") }

type timer[S any] struct {
	name   string
	due    func(S) (time.Time, bool)
	handle handler[S]
}

// A timerState describes one timer of a stream, for as long as it is set to the same time.
type timerState struct {
	Due   time.Time `json:"due"`
	SetAt int64     `json:"setAt"` // the version of the event that set it
	Fired bool      `json:"fired,omitempty"`
}

// A dueTimer is the value of a timer's input.
type dueTimer struct {
	name  string
	setAt int64
}

// Timer declares a timer as a function of the state: due returns the time and whether the timer is
// set. The zero time is not set. At that time the handler runs, and its events are appended once
// for each time that the timer is set or moved. A handler that appends nothing runs again, with a
// growing delay of up to 30 s, for as long as the timer stays set.
//
// A timer waits until the entity has caught up with the topics of On, and fires late after an
// outage, so commands must check deadlines with Decider.Now. A new or changed due function applies
// to a stream from its next event on, and to all streams after a rebuild.
func Timer[S any](c *Entity[S], name string, due func(s S) (time.Time, bool), handle func(d *Decider, s S) error) {
	checkName("timer", name, slices.ContainsFunc(c.timers, func(t timer[S]) bool { return t.name == name }))
	c.timers = append(c.timers, timer[S]{name, due, handle})
}

func timerInput(service, name, stream string, t timerState) event.StoredEvent {
	in := newInput(service, "timer", name, stream, dueText(t.Due)+" "+strconv.FormatInt(t.SetAt, 10))
	in.Time, in.Data = t.Due, named{name, dueTimer{name, t.SetAt}}
	return in
}

// foldTimers updates the timers of a stream whose state e has just changed.
func (c *Entity[S]) foldTimers(tx *state.Tx, row *entityRow[S], e *event.StoredEvent) {
	before := row.Timers
	for name, t := range before {
		timerRows.Delete(tx, dueText(t.Due), e.Stream, name)
	}
	row.Timers = nil
	for _, t := range c.timers {
		due, set := t.due(row.State)
		if !set || due.IsZero() {
			continue
		}
		current := before[t.name]
		if !due.Equal(current.Due) {
			current = timerState{Due: due.UTC(), SetAt: e.Version}
		} else if e.Causation == timerInput(c.name, t.name, e.Stream, current).ID {
			current.Fired = true
		}
		if row.Timers == nil {
			row.Timers = map[string]timerState{}
		}
		if row.Timers[t.name] = current; !current.Fired {
			timerRows.Put(tx, current, dueText(due), e.Stream, t.name)
		}
	}
}

// fire runs a timer's handler, unless an event has cancelled or moved the timer since its row was
// read.
func (c *Entity[S]) fire(d *Decider, row *entityRow[S], in dueTimer) error {
	if current, set := row.Timers[in.name]; !set || current.Fired || current.SetAt != in.setAt {
		return nil
	}
	for _, t := range c.timers {
		if t.name != in.name {
			continue
		}
		// An earlier release may have written the row, with another due function.
		if due, set := t.due(row.State); set && !due.IsZero() && !due.After(d.now) {
			return t.handle(d, row.State)
		}
	}
	return nil
}

// Timers yields the inputs of the timers that are set, earliest first. An input's Time is the due
// time.
func (c *Core) Timers(tx *state.Tx) iter.Seq[Input] {
	return func(yield func(Input) bool) {
		if !c.definition.hasTimers {
			return
		}
		for key, t := range timerRows.Scan(tx) {
			stream, name := key[len(key)-2], key[len(key)-1]
			if !yield(Input{StoredEvent: timerInput(c.definition.Name, name, stream, t)}) {
				return
			}
		}
	}
}
