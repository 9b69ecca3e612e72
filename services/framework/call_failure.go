package framework

import (
	"errors"
	"fmt"

	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/outbox"
)

// ErrUndecided is wrapped by the error of a call that got a response without an outcome. The call is made again later.
// It does not count as a failure of the other side.
var ErrUndecided = calls.ErrUndecided

// Permanent marks an error with which the send of a NewCall says that this attempt has had no effect, and that
// no further one can succeed. The call is then given up; see OnFailure. Permanent(nil) is nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return calls.PermanentError{Err: err}
}

// A FailureCause says why a call was given up.
type FailureCause string

const (
	// FailurePermanent says that send has returned an error of Permanent.
	FailurePermanent = FailureCause(outbox.Permanent)
	// FailureForgotten says that send has returned personal.ErrForgotten.
	FailureForgotten = FailureCause(outbox.Forgotten)
	// FailureExpired says that the time of Effect.GiveUpAfter has passed.
	FailureExpired = FailureCause(outbox.Expired)
	// FailureResponseLost says that the handler has failed on a response that the log could not keep, and that the
	// process which had it is gone.
	FailureResponseLost = FailureCause(outbox.ResponseLost)
	// FailureOperator says that an operator has given the call up. The stream has the name and the reason.
	FailureOperator = FailureCause(outbox.ByOperator)
)

// A Failure takes the place of the response to a call that was given up.
type Failure struct {
	Cause FailureCause
	// Error is the text of the last error of send, or "" if there was none. If the request has personal values,
	// it names only the kind of the error.
	Error string
	// MayHaveActed is false only if the service knows that no attempt has had an effect. It is true after any error
	// that was not permanent, and if another process may have made an attempt.
	MayHaveActed bool
}

// OnFailure declares the handler of the calls of one name that are given up. That happens when send returns an error
// of Permanent or personal.ErrForgotten, after Effect.GiveUpAfter, and when an operator asks for it. Its decision ends
// the call, as that on a response does. After an error it runs again.
//
// Without OnFailure, such a call is not sent again and delays no other, but stays pending until a release declares
// the handler or a decision cancels the call.
func OnFailure[S, Q any](c *Entity[S], call *Calls[Q], handle func(d *Decider, s S, request Q, failure Failure) error) {
	if call == nil || call.name.entity != c || call.name.handlesFailure {
		mistake("OnFailure comes once for a call, after the NewCall of the same entity")
	}
	call.name.handlesFailure = true
	c.outbox.call(call.name.name).fail = func(d *Decider, s S, stored []byte, failure Failure) error {
		request, err := unmarshal[Q](call.name.name, stored)
		if err != nil {
			return err
		}
		return handle(d, s, request, failure)
	}
}

// handleKept passes a note's response or failure to its handler.
func (c *outboxCall[S]) handleKept(d *Decider, s S, request []byte, note *outbox.Note) error {
	if note.State == outbox.GivenUp && c.fail == nil {
		return fmt.Errorf("call %s was given up (%s: %s), and has no handler for that: declare one with OnFailure", c.name, note.Cause, note.Error)
	}
	if note.State == outbox.GivenUp {
		return c.fail(d, s, request, Failure{FailureCause(note.Cause), note.Error, note.MayHaveActed})
	}
	if note.IsResponseLost {
		return errors.New("the log could not keep the response: give it a type that reads back from its JSON")
	}
	response, err := c.decode(d, note.Response)
	if err != nil {
		return err
	}
	return c.handle(d, s, request, response)
}

// note decides on a report. It leaves the call pending, and runs none of the entity's code.
func (c *outboxCall[S]) note(d *Decider, r callResponse, report *calls.Report) Decision {
	_, isPending := outbox.Get(d.tx, d.stream, r.key)
	before := outbox.NoteOf(d.tx, c.stored(), d.stream, r.key)
	note, isNews := report.After(&before, d.now, calls.Privacy{OfSend: c.isPersonal, OfHandler: d.keys != nil})
	if note.Effect, note.Key = c.stored(), r.key; report.State == outbox.Responded && !before.HasResponse() {
		response, _ := report.Response.(named)
		c.keep(d, &note, response.value)
	}
	if !isPending {
		// The response to a cancelled call still needs a decision, unless the call has had one.
		note.Request, isNews = r.request, isNews && note.HasResponse() && !d.tx.HasCauseID(d.stream, r.key)
	}
	if !isNews {
		return Decision{}
	}
	return Decision{changes: []outbox.Change{note.Change()}}
}

// keep puts a callResponse into a note, if it has JSON from which the handler would get the same value.
func (c *outboxCall[S]) keep(d *Decider, note *outbox.Note, response any) {
	note.Response = nil
	if r, ok := response.(callResponse); ok {
		note.Response = c.encode(d, r.value)
	}
	note.IsResponseLost = note.Response == nil
}

// refusal returns the note with which the log keeps what a handler has refused. before is the call's last note.
func (c *outboxCall[S]) refusal(d *Decider, r callResponse, before *outbox.Note, reason string) outbox.Change {
	report := calls.Report{State: outbox.Refused, HandlerErr: errors.New(reason)}
	note, _ := report.After(before, d.now, calls.Privacy{OfHandler: d.keys != nil})
	if note.Effect, note.Key = c.stored(), r.key; !r.isKept() {
		c.keep(d, &note, r)
	}
	return note.Change()
}
