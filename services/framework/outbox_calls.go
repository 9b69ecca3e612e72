package framework

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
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
// no error. Every attempt, on any instance and in any release, has the same request and the same key, which
// the other side must use to act once. send gets the personal values of the request decrypted.
//
// handle decides once on the response, with the stream's current state and the request that was sent. Its
// decision ends the call, even if it appends nothing or returns Refuse. After any other error the call is sent
// again. Like those of the state, the personal values of its request need Decider.Open.
//
// A stream's calls of one name are sent in the order of their starts, each after the previous one has ended or was
// cancelled. Limits and retries are the defaults of Effect; the functions in tune may change them.
//
// A release that no longer declares a pending call is rejected, unless it has Entity.RetireCall. That includes
// a rollback, so declare a call one release before the first handler starts it.
func NewCall[S, Q, R any](c *Entity[S], name string, send func(ctx context.Context, key string, request Q) (R, error),
	handle func(d *Decider, s S, request Q, response R) error, tune ...func(*Effect),
) *Calls[Q] {
	n, marking := declareOutbox[Q](c, deploy.Call, name)
	effect := Effect{ownIDs: true}
	for _, f := range tune {
		f(&effect)
	}
	if effect.Name != "" || effect.Pending != nil || effect.Call != nil {
		mistake("call %q may tune only the limits of its Effect, not Name, Pending or Call", name)
	}
	effect.Name, effect.Pending, effect.pendingOf, effect.queueOf = name, n.firstCalls, n.firstCall, n.queue
	c.outbox.calls = append(c.outbox.calls, outboxCall[S]{
		outboxName: n, effect: sending(effect, marking, send),
		handle: func(d *Decider, s S, r callResponse) error {
			request, err := unmarshal[Q](name, r.request)
			if err != nil {
				return err
			}
			response, _ := r.value.(R) // It is nil if R is an interface without a value.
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
	effect Effect
	handle func(*Decider, S, callResponse) error
}

// respond needs no check for a repeated response, because the record with its end has the key as its cause.
func (c *outboxCall[S]) respond(d *Decider, s S, r callResponse, key string) (Decision, error) {
	_, isPending := outbox.Get(d.tx, d.stream, key)
	d.cancelled = !isPending
	return c.end(d, key, func() error { return c.handle(d, s, r) })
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
		return named{name, callResponse{name, intent.Row.(json.RawMessage), response}}, nil
	}
	effect.withKeys = func(keys *personal.Keys) func(context.Context, Intent) (event.Event, error) {
		return func(ctx context.Context, intent Intent) (event.Event, error) { return attempt(ctx, keys, intent) }
	}
	effect.Call = effect.withKeys(nil)
	return effect
}

// firstCalls implements Effect.Pending.
func (n *outboxName) firstCalls(tx *state.Tx, after string, limit int) (intents []Intent) {
	for stream, queue := range outbox.Queues(tx, n.stored(), after) {
		if len(intents) == limit {
			break
		}
		intents = append(intents, intentOfKey(tx, stream, queue.First))
	}
	return intents
}

func (n *outboxName) firstCall(tx *state.Tx, stream string) (Intent, bool) {
	queue, found := outbox.QueueOf(tx, n.stored(), stream)
	if !found {
		return Intent{Stream: stream}, false
	}
	return intentOfKey(tx, stream, queue.First), true
}

func (n *outboxName) queue(tx *state.Tx, stream string) outbox.Queue {
	queue, _ := outbox.QueueOf(tx, n.stored(), stream)
	return queue
}

func intentOfKey(tx *state.Tx, stream, key string) Intent {
	e, _ := outbox.Get(tx, stream, key)
	return Intent{Stream: stream, Cause: event.StoredEvent{ID: key, Correlation: e.Correlation, TraceParent: e.TraceParent}, Row: e.Data}
}
