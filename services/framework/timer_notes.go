package framework

import (
	"errors"
	"strings"
	"time"

	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/framework/internal/timers"
)

// A stuckTimer is the value of an input that notes why a due timer has stayed pending. The note shows the cause to
// readers of the log, and tells other instances not to wait for the timer.
type stuckTimer struct {
	timers.Timer
	cause error // errWaitsForParked, or the failure of the decision
}

// input has an id of its own, because only the timer's last decision may have the key as its cause.
func (t *stuckTimer) input(now time.Time) Input {
	in := timerInput(&t.Timer).StoredEvent
	in.ID, in.Data = (&calls.Report{State: outbox.Failing, At: now}).ID(t.Stream, t.Key), named{t.Declared, t}
	return Input{StoredEvent: in}
}

// decide writes a note for a new state at once, and for another error after a pause that grows with each note.
func (t *stuckTimer) decide(d *Decider) Decision {
	if e, isPending := outbox.Get(d.tx, t.Stream, t.Key); !isPending || !e.Due.Equal(t.Due) {
		return Decision{}
	}
	report := calls.Report{State: outbox.Failing, HandlerErr: t.cause}
	if _, own, found := strings.Cut(t.cause.Error(), errUndecidable.Error()+": "); found {
		report.HandlerErr = errors.New(own)
	}
	before := outbox.NoteOf(d.tx, t.Effect, t.Stream, t.Key)
	note, _ := report.After(&before, d.now, calls.Privacy{OfHandler: d.keys != nil})
	if note.Effect, note.Key = t.Effect, t.Key; errors.Is(t.cause, errWaitsForParked) {
		note.State, note.HandlerError = outbox.Waiting, ""
	}
	if note.State == before.State && (note.HandlerError == before.HandlerError || !calls.IsNoteDue(&before, d.now)) {
		return Decision{}
	}
	return Decision{changes: []outbox.Change{note.Change()}}
}
