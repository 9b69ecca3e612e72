package frameworktest

import (
	"context"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
)

// storedCall returns the start and the note of a call.
func storedCall(core *framework.Core, d *framework.Definition, effect *framework.Effect, intent framework.Intent) calls.Call {
	name := d.StoredEffects()[deploy.Call.Effect(effect.Name)]
	tx := core.Database().Begin()
	defer tx.Discard() // The transaction of the decision reports an error again.
	stream, key := intent.Stream, intent.Cause.ID
	return calls.Call{Started: outbox.ProgressOf(tx, stream, key).Started, Note: outbox.NoteOf(tx, name, stream, key)}
}

// deadlineOf returns when a call is given up, or the zero time for never.
func deadlineOf(call *calls.Call, effect *framework.Effect) time.Time {
	if call.Note.IsSettled() {
		return time.Time{}
	}
	return call.Deadline(effect.GiveUpAfter)
}

// attempt does what a worker does with a call. It returns the response, calls.Kept, or the report that gives the call up.
func attempt(ctx context.Context, effect *framework.Effect, intent framework.Intent, call *calls.Call, wasSent bool, now time.Time) (event.Event, error) {
	report := &calls.Report{State: outbox.GivenUp, At: now, Cause: outbox.Expired, MayHaveActed: wasSent}
	if deadline := deadlineOf(call, effect); !deadline.IsZero() && !now.Before(deadline) {
		return report, nil
	}
	outcome, err := effect.Call(ctx, intent)
	if report.Cause, report.Err = calls.CauseOf(err), err; report.Cause != "" {
		return report, nil
	}
	return outcome, err
}
