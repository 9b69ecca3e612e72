package framework

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// pendingCalls has a row for each call without an outcome, by name and stream.
var pendingCalls = state.NewTable[callState]("call")

type call[S any] struct {
	request func(S) (any, bool)
	effect  Effect
}

// A callState is the newest call of one name and stream, for as long as the state asks for it.
type callState struct {
	Key         string          `json:"key"` // the idempotency key, and the id of the outcome
	Request     json.RawMessage `json:"request"`
	Correlation string          `json:"correlation,omitempty"`
	TraceParent string          `json:"traceParent,omitempty"`
	Done        bool            `json:"done,omitempty"`
}

// Call declares an external call. When request first returns true for a stream's state, send is
// called with that request until it returns no error, and handle then decides on the response.
// The call is repeated until handle appends an event or request returns false.
//
// Every attempt, on any instance, has the same key and request, so the other side must use the key
// to act once. A later call has a new key. It starts when request returns true after false, or
// returns another request after the outcome. Limits and retries are the defaults of Effect; the
// functions in tune may change them. send gets the personal values of the request decrypted.
func Call[S, Q, R any](c *Entity[S], name string, request func(s S) (Q, bool),
	send func(ctx context.Context, key string, request Q) (R, error), handle func(d *Decider, s S, response R) error, tune ...func(*Effect),
) {
	checkName("call", name, slices.ContainsFunc(c.calls, func(other call[S]) bool { return other.effect.Name == name }))
	marking := declare[Q](&c.personal)
	var effect Effect
	for _, f := range tune {
		f(&effect)
	}
	if effect.Name != "" || effect.Pending != nil || effect.Call != nil {
		mistake("call %q may tune only the limits of its Effect, not Name, Pending or Call", name)
	}
	effect.Name, effect.ownIDs = name, true
	effect.Pending = func(tx *state.Tx, after string, limit int) (intents []Intent) {
		for key, row := range pendingCalls.ScanAfter(tx, []string{name}, []string{after}) {
			if len(intents) == limit {
				break
			}
			cause := event.StoredEvent{ID: row.Key, Correlation: row.Correlation, TraceParent: row.TraceParent}
			intents = append(intents, Intent{Stream: key[len(key)-1], Cause: cause, Row: row.Request})
		}
		return intents
	}
	attempt := func(ctx context.Context, keys *personal.Keys, intent Intent) (_ event.Event, err error) {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("call %s panicked: %v", name, cause)
			}
		}()
		q, err := unmarshal[Q](name, intent.Row.(json.RawMessage))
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
		return named{name, handler[S](func(d *Decider, s S) error { return handle(d, s, response) })}, nil
	}
	effect.withKeys = func(keys *personal.Keys) func(context.Context, Intent) (event.Event, error) {
		return func(ctx context.Context, intent Intent) (event.Event, error) { return attempt(ctx, keys, intent) }
	}
	effect.Call = effect.withKeys(nil)
	c.calls = append(c.calls, call[S]{func(s S) (any, bool) { return request(s) }, effect})
}

// foldCalls updates the calls of a stream whose state e has just changed.
func (c *Entity[S]) foldCalls(tx *state.Tx, row *entityRow[S], e *event.StoredEvent) error {
	for _, call := range c.calls {
		name := call.effect.Name
		current, known := row.Calls[name]
		request, wanted := call.request(row.State)
		if known {
			pendingCalls.Delete(tx, name, e.Stream)
			delete(row.Calls, name)
		}
		if !wanted {
			continue
		}
		data, err := json.Marshal(request)
		if err != nil {
			return fmt.Errorf("encode the request of call %s: %w", name, err)
		}
		current.Done = current.Done || current.Key == e.Causation
		if !known || current.Done && !bytes.Equal(data, current.Request) {
			// The version alone would repeat a key after the topic is recreated.
			key := newInput(c.name, "call", name, e.Stream, e.ID+" "+strconv.FormatInt(e.Version, 10)).ID
			current = callState{Key: key, Request: data, Correlation: e.Correlation, TraceParent: e.TraceParent}
		}
		if row.Calls == nil {
			row.Calls = map[string]callState{}
		}
		row.Calls[name] = current
		if !current.Done {
			pendingCalls.Put(tx, current, name, e.Stream)
		}
	}
	return nil
}
