package framework

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/internal/panics"
	"github.com/stela-db/stela/services/state"
)

// Calls are the external calls of one name, with requests of type Q. The handlers of their entity start
// and cancel them. Each method concerns the stream that is decided on, and takes effect with the decision.
type Calls[Q any] struct{ name *outboxName }

// A PendingCall has been started, and has neither ended nor been cancelled.
type PendingCall[Q any] struct {
	Key     string
	Request Q
}

// NewCall declares an external call that handlers start with [Calls.Start]. send is then called until it returns
// no error, or until the call is given up; see OnFailure. Every attempt, on any instance and in any release, has the same
// request and the same key, which the other side must use to act once. send gets the personal values of the request decrypted.
//
// handle decides once on the response, with the stream's current state and the request that was sent. Its
// decision ends the call, even if it appends nothing or returns Refuse. After any other error the log keeps the response
// as JSON, and only handle runs again. Like those of the state, the personal values of its request need Decider.Open.
//
// A stream's calls of one name are sent in the order of their starts, each after the previous one has ended or was
// cancelled. Limits and retries are the defaults of Effect; the functions in tune may change them.
//
// A release that no longer declares a pending call is rejected, unless it has Entity.RetireCall. That includes
// a rollback, so declare a call one release before the first handler starts it. A new member of Q needs the tag
// omitzero, which keeps it out of the JSON of earlier requests.
func NewCall[S, Q, R any](c *Entity[S], name string, send func(ctx context.Context, key string, request Q) (R, error),
	handle func(d *Decider, s S, request Q, response R) error, tune ...func(*Effect),
) *Calls[Q] {
	n, marking := declareOutbox[Q](c, deploy.Call, name)
	var effect Effect
	for _, f := range tune {
		f(&effect)
	}
	if effect.Name != "" || effect.Pending != nil || effect.Call != nil {
		mistake("call %q may tune only the limits of its Effect, not Name, Pending or Call", name)
	}
	if effect.GiveUpAfter < 0 {
		mistake("call %q has a negative GiveUpAfter: give it a time after the call's start, or 0 for never", name)
	}
	effect.Name, effect.Pending, effect.declared = name, n.nextCalls, n
	c.outbox.calls = append(c.outbox.calls, outboxCall[S]{
		outboxName: n, effect: sending(effect, marking, send), isPersonal: marking.Personal, encode: encodeResponse[R], decode: decodeResponse[R],
		handle: func(d *Decider, s S, stored []byte, value any) error {
			request, err := unmarshal[Q](name, stored)
			if err != nil {
				return err
			}
			response, _ := value.(R) // It is nil if R is an interface without a value.
			return handle(d, s, request, response)
		},
	})
	return &Calls[Q]{n}
}

// Start starts a call and returns its key. The request is stored as JSON in the same append as the decision's
// events, with its personal fields encrypted. It may depend on anything that the handler knows, including the
// time. If it cannot be stored, the decision fails.
func (c *Calls[Q]) Start(d *Decider, request Q) (key string) {
	return start(d, c.name, request, nil)
}

// Cancel stops the attempts of a call, and reports whether it was pending. The other side may have acted
// already. If the response to an earlier attempt still arrives, the handler gets it, and Decider.Cancelled
// is true. To undo a call for certain, start another call that reverses it.
func (c *Calls[Q]) Cancel(d *Decider, key string) bool {
	return c.name.change(d, outbox.Cancel, key, nil)
}

// CancelAll is Cancel for all of the stream's pending calls of this name.
func (c *Calls[Q]) CancelAll(d *Decider) { c.name.cancelAll(d) }

// Pending returns the stream's pending calls in the order of their starts. It includes the changes of this
// decision, so the handler of a response does not find its own call.
func (c *Calls[Q]) Pending(d *Decider) (calls []PendingCall[Q]) {
	for _, e := range c.name.pending(d) {
		calls = append(calls, PendingCall[Q]{e.Key, readEntry[Q](d, &e)})
	}
	return calls
}

// Cancelled reports whether the handler of a NewCall has got the response to a call that was cancelled.
func (d *Decider) Cancelled() bool { return d.cancelled }

type outboxCall[S any] struct {
	*outboxName
	effect     Effect
	isPersonal bool // The request has personal values.
	handle     func(d *Decider, s S, request []byte, response any) error
	fail       func(d *Decider, s S, request []byte, failure Failure) error // nil without OnFailure
	encode     func(d *Decider, response any) json.RawMessage
	decode     func(d *Decider, response []byte) (any, error)
}

// respond needs no check for a repeated response, because the record with its end has the key as its cause.
func (c *outboxCall[S]) respond(d *Decider, s S, r callResponse) (Decision, error) {
	if report, ok := r.value.(*calls.Report); ok {
		return c.note(d, r, report), nil
	}
	_, isPending := outbox.Get(d.tx, d.stream, r.key)
	d.cancelled = !isPending
	handle := func() error { return c.handle(d, s, r.request, r.value) }
	if r.isKept() {
		note := outbox.NoteOf(d.tx, c.stored(), d.stream, r.key)
		if !note.IsSettled() { // The call was cancelled meanwhile.
			return Decision{}, nil
		}
		handle = func() error { return c.handleKept(d, s, r.request, &note) }
	}
	decision, err := c.end(d, r.key, handle)
	if decision.Aside != "" {
		before := outbox.NoteOf(d.tx, c.stored(), d.stream, r.key)
		decision.changes = append(decision.changes, c.refusal(d, r, &before, decision.Aside))
	}
	return decision, err
}

// sending returns the effect of a NewCall with the function that sends its requests.
func sending[Q, R any](effect Effect, marking personal.Marking, send func(context.Context, string, Q) (R, error)) Effect {
	name := effect.Name
	effect.withSender = func(other any) (Effect, error) {
		if other, ok := other.(func(context.Context, string, Q) (R, error)); ok {
			return sending(effect, marking, other), nil
		}
		return Effect{}, fmt.Errorf("call %s is sent by a %T, not by a %T", name, send, other)
	}
	attempt := func(ctx context.Context, keys *personal.Keys, intent Intent) (_ event.Event, err error) {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("call %s panicked: %s", name, panics.Describe(cause))
			}
		}()
		if intent.isSettled {
			return calls.Kept{}, nil
		}
		q, err := readStored[Q](name, intent.Row.(json.RawMessage))
		if err == nil && marking.Personal {
			err = decrypt(ctx, keys, &q)
		}
		if err != nil {
			return nil, err
		}
		response, err := send(ctx, intent.Cause.ID, q)
		if err != nil {
			return nil, err
		}
		return named{name, callResponse{name, intent.Cause.ID, intent.Row.(json.RawMessage), response}}, nil
	}
	effect.withKeys = func(keys *personal.Keys) func(context.Context, Intent) (event.Event, error) {
		return func(ctx context.Context, intent Intent) (event.Event, error) { return attempt(ctx, keys, intent) }
	}
	effect.Call = effect.withKeys(nil)
	return effect
}

// nextCalls implements Effect.Pending. A worker does not use it, so it may read all streams for each page.
func (n *outboxName) nextCalls(tx *state.Tx, after string, limit int) (intents []Intent) {
	for _, stream := range slices.Compact(slices.Sorted(calls.Streams(tx, n.stored()))) {
		if stream <= after || len(intents) == limit {
			continue
		}
		if call := n.next(tx, stream); call.Exists() {
			intents = append(intents, intentOf(&call))
		}
	}
	return intents
}

func (n *outboxName) next(tx *state.Tx, stream string) calls.Call {
	return calls.Next(tx, n.stored(), stream, n.handlesFailure)
}
