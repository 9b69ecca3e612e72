package frameworktest

import (
	"context"
	"errors"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
)

// WhenSent sends the calls that are next in their streams, but holds their responses back until WhenResponded. The
// steps in between happen while the calls are in flight.
func (c *Case) WhenSent() *Case {
	c.t.Helper()
	return c.step(func(r *run) error { return r.send(c.t.Context(), c.now, func(framework.Intent) bool { return true }) })
}

// WhenResponded decides on the responses that WhenSent has held back.
func (c *Case) WhenResponded() *Case {
	c.t.Helper()
	return c.step(func(r *run) error { return r.respond(c.now) })
}

// ThenCalls expects the requests of a stream's pending calls of one framework.NewCall, in the order of their
// starts. It compares them as Then compares events.
func (c *Case) ThenCalls(stream, call string, requests ...any) *Case {
	c.t.Helper()
	var got, want []string
	for i, e := range c.pending(deploy.Call, call, stream) {
		if got = append(got, string(e.Data)); i < len(requests) {
			value := reflect.New(reflect.TypeOf(requests[i]))
			c.must(c.keys.Unmarshal(c.t.Context(), e.Data, value.Interface()))
			got[i] = string(c.encode(value.Elem().Interface()))
		}
	}
	for _, request := range requests {
		want = append(want, string(c.encode(request)))
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("the pending calls of %s in %s are %v, want %v", call, stream, got, want)
	}
	return c
}

// ThenTimers expects the due times of a stream's pending timers of one framework.NewTimer, in the order of their starts.
func (c *Case) ThenTimers(stream, timer string, due ...time.Time) *Case {
	c.t.Helper()
	var got []time.Time
	for _, e := range c.pending(deploy.Timer, timer, stream) {
		got = append(got, *e.Due)
	}
	if !slices.EqualFunc(got, due, time.Time.Equal) {
		c.t.Fatalf("the pending timers of %s in %s are due at %v, want %v", timer, stream, got, due)
	}
	return c
}

// pending reads only the first run, because each step has compared the others with it.
func (c *Case) pending(kind deploy.Kind, name, stream string) []outbox.Entry {
	c.t.Helper()
	c.must(c.unchecked)
	r := c.runs[0]
	effect, isDeclared := r.definition.StoredEffects()[kind.Effect(name)]
	if !isDeclared {
		c.t.Fatalf("%s has no %s %q: declare it with framework.New%s", r.definition.Name, kind.Word(), name, kind)
	}
	tx := r.core.Database().Begin()
	defer tx.Discard()
	entries := slices.Collect(outbox.Queued(tx, effect, stream))
	c.must(tx.Err())
	return entries
}

// An answer is the outcome of an attempt that has not been decided on.
type answer struct {
	effect  *framework.Effect
	intent  framework.Intent
	outcome event.Event // the response, calls.Kept, or a *calls.Report that gives the call up
}

// send makes those of the calls that are next in their streams and chosen, and keeps their outcomes.
func (r *run) send(ctx context.Context, now time.Time, isChosen func(framework.Intent) bool) error {
	for _, a := range r.nextCalls() {
		if !isChosen(a.intent) {
			continue
		}
		call := storedCall(r.core, &r.definition, a.effect, a.intent)
		var err error
		if a.outcome, err = attempt(ctx, a.effect, a.intent, &call, r.isInFlight(a.intent), now); err != nil {
			return errors.Join(err, r.report(a, &calls.Report{State: outbox.Failing, At: now, Attempts: call.Note.Attempts + 1, Err: err}))
		}
		r.responses = append(r.responses, a)
	}
	return nil
}

// nextCalls returns the calls that are next in their streams, without outcomes.
func (r *run) nextCalls() (next []answer) {
	tx := r.core.Database().Begin()
	defer tx.Discard() // The transactions of the step report an error again.
	for i := range r.definition.Calls() {
		for _, intent := range r.definition.Calls()[i].Pending(tx, "", math.MaxInt) {
			next = append(next, answer{effect: &r.definition.Calls()[i], intent: intent})
		}
	}
	return next
}

func (r *run) isInFlight(intent framework.Intent) bool {
	return slices.ContainsFunc(r.responses, func(a answer) bool { return a.intent.Cause.ID == intent.Cause.ID })
}

// report stores a note, as a worker does.
func (r *run) report(a answer, report *calls.Report) error {
	return r.submit(a.effect.Input(a.intent, report), report.At)
}

func (r *run) respond(now time.Time) error {
	responses := r.responses
	r.responses = nil
	for _, a := range responses {
		if err := r.conclude(a, now); err != nil {
			return err
		}
	}
	return nil
}

// conclude passes an outcome to its handler. If the handler fails, the log keeps the outcome.
func (r *run) conclude(a answer, now time.Time) error {
	if report, givesUp := a.outcome.(*calls.Report); givesUp {
		report.At = now
		if err := r.report(a, report); err != nil {
			return err
		}
		a.outcome = calls.Kept{}
	}
	err := r.submit(a.effect.Input(a.intent, a.outcome), now)
	if _, isKept := a.outcome.(calls.Kept); err != nil && !isKept {
		return errors.Join(err, r.report(a, &calls.Report{State: outbox.Responded, At: now, HandlerErr: err, Response: a.outcome}))
	}
	return err
}

// nextExpiry returns the call whose time to give up comes first, with the report that does so.
func (r *run) nextExpiry() (next answer, at time.Time) {
	for _, a := range r.nextCalls() {
		call := storedCall(r.core, &r.definition, a.effect, a.intent)
		if deadline := deadlineOf(&call, a.effect); !deadline.IsZero() && (at.IsZero() || deadline.Before(at)) {
			a.outcome = &calls.Report{State: outbox.GivenUp, Cause: outbox.Expired, MayHaveActed: r.isInFlight(a.intent)}
			next, at = a, deadline
		}
	}
	return next, at
}

// queuedKeys returns the keys of the calls that wait for an earlier one of their stream.
func (r *run) queuedKeys() map[string]bool {
	tx := r.core.Database().Begin()
	defer tx.Discard() // The transactions of the step report an error again.
	keys := map[string]bool{}
	for _, effect := range r.definition.StoredEffects() {
		for stream := range outbox.Queues(tx, effect, "") {
			for e := range outbox.Queued(tx, effect, stream) {
				keys[e.Key] = e.Previous != ""
			}
		}
	}
	return keys
}
