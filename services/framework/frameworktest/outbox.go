package frameworktest

import (
	"context"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
)

// WhenSent sends the calls that are next in their streams, but holds their responses back until WhenResponded. The
// steps in between happen while the calls are in flight.
func (c *Case) WhenSent() *Case {
	c.t.Helper()
	return c.step(func(r *run) error { return r.send(c.t.Context(), func(framework.Intent) bool { return true }) })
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

// send makes those of the calls that are next in their streams and chosen, and keeps their responses.
func (r *run) send(ctx context.Context, isChosen func(framework.Intent) bool) error {
	tx := r.core.Database().Begin()
	defer tx.Discard()
	for _, effect := range r.definition.Effects {
		for _, intent := range effect.Pending(tx, "", math.MaxInt) {
			if !isChosen(intent) {
				continue
			}
			outcome, err := effect.Call(ctx, intent)
			if err != nil {
				return err
			}
			r.responses = append(r.responses, effect.Input(intent, outcome))
		}
	}
	return tx.Err()
}

func (r *run) respond(now time.Time) error {
	responses := r.responses
	r.responses = nil
	for _, in := range responses {
		if err := r.submit(in, now); err != nil {
			return err
		}
	}
	return nil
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
