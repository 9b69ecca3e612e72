package framework

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// A Decider collects the decision of one handler. A handler may run several times for one input,
// for example after a conflict with another instance, so it must have no other effect.
type Decider struct {
	ctx       context.Context // ends the wait for keys
	keys      *personal.Keys
	tx        *state.Tx
	key       string
	stream    string
	exists    bool
	now       time.Time
	inputID   string
	inputTime time.Time // zero if the input has none
	returned  string    // the JSON of Return
	eventOf   func(ctx context.Context, keys *personal.Keys, stream string, value any) (event.Event, error)
	events    []event.Event
	err       error // the first error of Append or Open, which counts even if the handler drops it

	outboxDecision
}

// Stream returns the id of the stream that is decided on.
func (d *Decider) Stream() string { return d.stream }

// Key returns the key of the record that the handler reacts to. For other inputs it is the stream.
func (d *Decider) Key() string { return d.key }

// Exists reports whether the stream had events before this decision.
func (d *Decider) Exists() bool { return d.exists }

// Now returns the time of the decision in UTC, which is also the time of its events.
func (d *Decider) Now() time.Time { return d.now }

// InputID returns the id that the writer gave the event to which the handler reacts, or one that is
// derived from the record's position if it has none. For a command it is the Idempotency-Key. For a response or
// a timer it is the key. It is the same in every run of the handler.
func (d *Decider) InputID() string { return d.inputID }

// InputTime returns the time of the event to which the handler reacts, in UTC. Unlike Now, it does not
// depend on how late the service is. For a command or a response it is Now. For a timer it is the due time that
// Timers.Start or Timers.Move was given, with its offset from UTC and thus its date. An operator's move
// leaves it as it is.
func (d *Decider) InputTime() time.Time {
	if d.inputTime.IsZero() {
		return d.now
	}
	return d.inputTime
}

// inputID returns the id by which the sender knows an input. Its field ID may be a hash of it. A command
// sets its own, in NewCommand.
func inputID(in *event.StoredEvent) string {
	if data, ok := in.Data.(routed); ok {
		return cmp.Or(data.id, in.ID)
	}
	return in.ID
}

// Append adds events, whose types Event has declared, to the decision. They are appended together
// if the handler returns nil. Append encrypts their personal fields. It fails for an event that would
// not read back from its JSON as written.
func (d *Decider) Append(events ...any) error {
	for _, value := range events {
		e, err := d.eventOf(d.ctx, d.keys, d.stream, value)
		if err != nil {
			d.err = cmp.Or(d.err, err)
			return err
		}
		d.events = append(d.events, e)
	}
	return nil
}

// Open decrypts the personal values in what pointer points to, such as the state or an event of On.
// Those of a command are in plaintext already.
func (d *Decider) Open(pointer any) error {
	err := decrypt(d.ctx, d.keys, pointer)
	d.err = cmp.Or(d.err, err)
	return err
}

// decision returns the decision of a handler that returned err.
func (d *Decider) decision(err error) (Decision, error) {
	if d.err != nil {
		return Decision{}, d.err
	}
	if refused, ok := errors.AsType[refusalError](err); ok {
		return Reject(string(refused)), nil
	}
	if err != nil {
		// Only the text is kept, or the session could take the error for one of the log and retry.
		return Decision{}, errors.New(err.Error())
	}
	return Decision{Events: d.events, returned: d.returned, changes: d.changes}, nil
}

type refusalError string

func (r refusalError) Error() string { return "refused: " + string(r) }

// Refuse returns the error with which a handler refuses its input. Nothing is appended or started, and the
// sender of a command gets the reason in Result.Refusal. An empty reason becomes "refused".
func Refuse(reason string) error { return refusalError(cmp.Or(reason, "refused")) }
