package framework

import (
	"iter"
	"slices"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/state"
)

// timerRows has a row for each timer that is set, by name, time and stream.
var timerRows = state.NewTable[timerState]("timer")

// timeKey returns a time in a form that sorts as text.
func timeKey(at time.Time) string { return at.UTC().Format("2006-01-02T15:04:05.000000000Z") }

// A schedule says how long after the time in its rows a timer is due. The delay is not stored, so
// that the state depends on the log alone and not on a setting.
type schedule struct {
	name  string
	delay time.Duration
}

type timer[S any] struct {
	schedule
	// at returns the time to store, and whether the timer is set. since is the stored time, or that
	// of the event if the timer was not set.
	at     func(s S, since time.Time) (time.Time, bool)
	handle handler[S]
}

// A timerState describes one timer of a stream, for as long as it is set to the same time.
type timerState struct {
	At          time.Time `json:"at"`
	Cause       string    `json:"cause"` // the id of the event that set it
	Correlation string    `json:"correlation,omitempty"`
	TraceParent string    `json:"traceParent,omitempty"`
	Fired       bool      `json:"fired,omitempty"`
}

// A dueTimer is the value of a timer's input, whose id is that of the event that set the timer.
type dueTimer struct{ name string }

// timerCause returns the cause of a timer's events. Its origin tells apart the timers that one
// event has set.
func timerCause(stream, name, setBy string) state.Cause {
	return state.Cause{Stream: stream, ID: setBy, Origin: "timer-" + name}
}

// Timer declares a timer as a function of the state: due returns the time and whether the timer is
// set. The zero time and a time after the year 9999 are not set. due must not read the clock.
// At the due time the handler runs, and its events are appended once for each time that the timer is set or
// moved. A handler that appends nothing runs again, with a growing delay of up to 30 s, for as long as the timer stays set.
//
// A timer waits until the entity has caught up with the topics of On, and fires late after an
// outage, so commands must check deadlines with Decider.Now. A new timer applies to all streams, unless
// you add Entity.FromNowOn. A changed due function applies to a stream from its next event on, or after SetStateVersion.
func Timer[S any](c *Entity[S], name string, due func(s S) (time.Time, bool), handle func(d *Decider, s S) error) {
	c.addTimer(timer[S]{schedule{name, 0}, func(s S, _ time.Time) (time.Time, bool) { return storable(due(s)) }, handle})
}

// storable keeps a due time within the years that JSON can hold. A later one never comes, and an earlier one is over.
func storable(at time.Time, set bool) (time.Time, bool) {
	switch year := at.UTC().Year(); {
	case year > 9999:
		return at, false
	case year < 0:
		return time.Date(0, time.January, 1, 0, 0, 0, 0, time.UTC), set
	}
	return at, set
}

// Timeout declares a Timer that is due once waiting has been true for the given time, counted from
// the event that made it true. A changed limit also applies to streams that are already waiting.
func Timeout[S any](c *Entity[S], name string, limit time.Duration, waiting func(s S) bool, handle func(d *Decider, s S) error) {
	if limit <= 0 {
		mistake("timeout %q needs a limit above 0", name)
	}
	c.addTimer(timer[S]{schedule{name, limit}, func(s S, since time.Time) (time.Time, bool) { return since, waiting(s) }, handle})
}

func (c *Entity[S]) addTimer(t timer[S]) {
	checkName("timer", t.name, slices.ContainsFunc(c.timers, func(other timer[S]) bool { return other.name == t.name }))
	c.timers, c.shape = append(c.timers, t), append(c.shape, "timer "+t.name)
}

// limits returns the limit of each Timeout by its stored name.
func (d *Definition) limits() map[string]time.Duration {
	limits := map[string]time.Duration{}
	for _, s := range d.timers {
		if s.delay > 0 {
			limits[d.firstNames.of(deploy.Timer, s.name)] = s.delay
		}
	}
	return limits
}

// dueText returns the value of unclaimed.Request. A Timeout has no time of its own.
func (t *timer[S]) dueText(s S) string {
	if at, _ := t.at(s, time.Time{}); !at.IsZero() {
		return timeKey(at)
	}
	return ""
}

func (c *Entity[S]) keepEndedTimers(j *journal, row *entityRow[S]) {
	for i := range c.timers {
		t := &c.timers[i]
		if _, known := row.Timers[t.name]; !known {
			j.step(c.firstNames.effect(deploy.Timer, t.name)).keepEnded(func() string { return t.dueText(row.State) })
		}
	}
}

// foldTimer updates a timer of a stream whose state e has just changed.
func (c *Entity[S]) foldTimer(j *journal, row *entityRow[S], e *event.StoredEvent, t *timer[S]) {
	step := j.step(c.firstNames.effect(deploy.Timer, t.name))
	isFiring := func(setBy string) (found bool) {
		if e.Causation == setBy {
			_, found = j.tx.Cause(timerCause(e.Stream, c.firstNames.of(deploy.Timer, t.name), setBy))
		}
		return found
	}
	before, known := row.Timers[t.name]
	if !known {
		before.At = e.Time
	}
	own := step.resume(occurrence{before.Cause, known && (before.Fired || isFiring(before.Cause))})
	at, set := t.at(row.State, before.At)
	next, stays := own, known && at.Equal(before.At)
	if set = set && !at.IsZero(); !set {
		next = occurrence{}
	} else if !stays {
		next = occurrence{key: e.ID}
	}
	if next = step.settle(own, next, isFiring, func() string { return t.dueText(row.State) }); stays && next == (occurrence{before.Cause, before.Fired}) {
		return
	}

	if known && !before.Fired {
		timerRows.Delete(j.tx, t.name, timeKey(before.At), e.Stream)
	}
	if !set {
		row.Timers = deleteKey(row.Timers, t.name)
		return
	}
	if row.Timers == nil {
		row.Timers = map[string]timerState{}
	}
	current := timerState{At: at.UTC(), Cause: next.key, Fired: next.done}
	if row.Timers[t.name] = current; !next.done {
		current.Correlation, current.TraceParent = e.Correlation, e.TraceParent
		timerRows.Put(j.tx, current, t.name, timeKey(at), e.Stream)
	}
}

// deleteKey returns a map without a key, or nil in place of an empty one, which would be larger than most states.
func deleteKey[V any](m map[string]V, key string) map[string]V {
	if delete(m, key); len(m) == 0 {
		return nil
	}
	return m
}

// fire runs a timer's handler, unless an event has cancelled or moved the timer since its row was
// read.
func (c *Entity[S]) fire(d *Decider, row *entityRow[S], name, setBy string) error {
	current, set := row.Timers[name]
	if !set || current.Fired || current.Cause != setBy {
		return nil
	}
	for _, t := range c.timers {
		if t.name != name {
			continue
		}
		// An earlier release may have written the row, with another due function.
		if at, set := t.at(row.State, current.At); set && !at.IsZero() && !at.Add(t.delay).After(d.now) {
			return t.handle(d, row.State)
		}
	}
	return nil
}

// Timers yields the inputs of the timers that are set, earliest first. An input's Time is the due
// time. Timers that one event has set have the same ID and differ in Type.
func (c *Core) Timers(tx *state.Tx) iter.Seq[Input] {
	all := func(func(Input) bool) {}
	for _, s := range c.definition.timers {
		all = mergeByTime(all, s.inputs(tx))
	}
	for _, n := range c.definition.outboxTimers {
		all = mergeByTime(all, n.dueInputs(tx))
	}
	return all
}

func (s schedule) inputs(tx *state.Tx) iter.Seq[Input] {
	return func(yield func(Input) bool) {
		for key, t := range timerRows.Scan(tx, s.name) {
			in := event.StoredEvent{
				Partition: -1, Offset: -1, Version: -1, Stream: key[len(key)-1], Type: s.name, Time: t.At.Add(s.delay),
				ID: t.Cause, Correlation: t.Correlation, TraceParent: t.TraceParent, Data: named{s.name, dueTimer{s.name}},
			}
			if !yield(Input{StoredEvent: in}) {
				return
			}
		}
	}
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

// hasTimerWithin reports whether an event can set a timer that is due less than limit later.
func (d *Definition) hasTimerWithin(limit time.Duration) bool {
	return slices.ContainsFunc(d.timers, func(s schedule) bool { return s.delay < limit })
}
