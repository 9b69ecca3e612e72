package framework

import (
	"cmp"
	"errors"
	"time"

	"github.com/stela-db/stela/services/event"
)

// A Decider collects the decision of one handler. A handler may run several times for one input,
// for example after a conflict with another instance, so it must have no other effect.
type Decider struct {
	stream  string
	exists  bool
	now     time.Time
	eventOf func(any) (event.Event, error)
	events  []event.Event
	err     error // the first error of Append, which counts even if the handler drops it
}

// Stream returns the id of the stream that is decided on.
func (d *Decider) Stream() string { return d.stream }

// Exists reports whether the stream had events before this decision.
func (d *Decider) Exists() bool { return d.exists }

// Now returns the time of the decision in UTC, which is also the time of its events.
func (d *Decider) Now() time.Time { return d.now }

// Append adds events, whose types Event has declared, to the decision. They are appended together
// if the handler returns nil.
func (d *Decider) Append(events ...any) error {
	for _, value := range events {
		e, err := d.eventOf(value)
		if err != nil {
			d.err = cmp.Or(d.err, err)
			return err
		}
		d.events = append(d.events, e)
	}
	return nil
}

// decision returns the decision of a handler that returned err.
func (d *Decider) decision(err error) (Decision, error) {
	err = cmp.Or(d.err, err)
	if refused, ok := errors.AsType[refusalError](err); ok {
		return Reject(string(refused)), nil
	}
	if err != nil {
		// Only the text is kept, or the session could take the error for one of the log and retry.
		return Decision{}, errors.New(err.Error())
	}
	return Append(d.events...), nil
}

type refusalError string

func (r refusalError) Error() string { return "refused: " + string(r) }

// Refuse returns the error with which a handler refuses its input. Nothing is appended, and the
// sender of a command gets the reason in Result.Refusal. An empty reason becomes "refused".
func Refuse(reason string) error { return refusalError(cmp.Or(reason, "refused")) }
