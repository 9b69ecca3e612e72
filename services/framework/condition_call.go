package framework

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/internal/fastjson"
	"github.com/stela-db/stela/services/internal/panics"
	"github.com/stela-db/stela/services/state"
)

// pendingCalls has a row for each call without an outcome, by name and stream.
var pendingCalls = state.NewTable[callState]("call")

type call[S any] struct {
	request      func(S) (any, bool)
	effect       Effect
	types        [2]reflect.Type                       // of the request and the response
	handle, late func(*Decider, S, callResponse) error // late is nil without OnLate
}

// A callState is the newest call of one name and stream, for as long as the state asks for it.
type callState struct {
	Key         string          `json:"key"` // the id of the outcome, and the idempotency key unless KeyedByStream
	Request     json.RawMessage `json:"request"`
	Correlation string          `json:"correlation,omitempty"`
	TraceParent string          `json:"traceParent,omitempty"`
	Done        bool            `json:"done,omitempty"`
}

func (c *callState) intent(stream string) Intent {
	cause := event.StoredEvent{ID: c.Key, Correlation: c.Correlation, TraceParent: c.TraceParent}
	return Intent{Stream: stream, Cause: cause, Row: c.Request}
}

// Call declares an external call. When request first returns true for a stream's state, send is
// called with that request until it returns no error, and handle then decides on the response.
// The call is repeated until handle appends an event or request returns false. handle runs only while
// the state still asks for the call; see OnLate. It gets the present state, and the request from SentRequest.
// request must depend on the state alone, and not on the clock.
//
// Every attempt, on any instance, has the same key, which the other side must use to act once. The request
// is the same too, unless a new release derives another one. A later call has a new key. It starts when
// request returns true after false, or returns another request after the outcome. Limits and retries are the
// defaults of Effect; the functions in tune may change them. send gets the personal values of the request decrypted.
//
// A new call applies to all streams, unless you add Entity.FromNowOn.
func Call[S, Q, R any](c *Entity[S], name string, request func(s S) (Q, bool),
	send func(ctx context.Context, key string, request Q) (R, error), handle func(d *Decider, s S, response R) error, tune ...func(*Effect),
) {
	checkName("call", name, c.callNamed(name) != nil)
	marking := declare[Q](&c.personal)
	effect := Effect{ownIDs: true}
	for _, f := range tune {
		f(&effect)
	}
	if effect.Name != "" || effect.Pending != nil || effect.Call != nil {
		mistake("call %q may tune only the limits of its Effect, not Name, Pending or Call", name)
	}
	effect.Name = name
	effect.Pending = func(tx *state.Tx, after string, limit int) (intents []Intent) {
		for key, row := range pendingCalls.ScanAfter(tx, []string{name}, []string{after}) {
			if len(intents) == limit {
				break
			}
			intents = append(intents, row.intent(key[len(key)-1]))
		}
		return intents
	}
	effect.pendingOf = func(tx *state.Tx, stream string) (Intent, bool) {
		row, found := pendingCalls.Get(tx, name, stream)
		return row.intent(stream), found
	}
	effect.withSender = func(other any) (Effect, error) {
		if other, ok := other.(func(context.Context, string, Q) (R, error)); ok {
			return sending(effect, marking, unmarshal[Q], other), nil
		}
		return Effect{}, fmt.Errorf("call %s is sent by a %T, not by a %T", name, send, other)
	}
	c.shape = append(c.shape, fmt.Sprintln("call", name, effect.ownIDs, describeType(reflect.TypeFor[Q]())))
	c.calls = append(c.calls, call[S]{
		request: func(s S) (any, bool) {
			q, wanted := request(s)
			return &q, wanted
		},
		handle: func(d *Decider, s S, r callResponse) error {
			response, _ := r.value.(R) // It is nil if R is an interface without a value.
			return handle(d, s, response)
		},
		effect: sending(effect, marking, unmarshal[Q], send), types: [2]reflect.Type{reflect.TypeFor[Q](), reflect.TypeFor[R]()},
	})
}

// sending returns the effect of a Call with the function that sends its requests.
func sending[Q, R any](effect Effect, marking personal.Marking, read func(name string, data []byte) (Q, error),
	send func(context.Context, string, Q) (R, error),
) Effect {
	name := effect.Name
	attempt := func(ctx context.Context, keys *personal.Keys, intent Intent) (_ event.Event, err error) {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("call %s panicked: %s", name, panics.Describe(cause))
			}
		}()
		q, err := read(name, intent.Row.(json.RawMessage))
		if err == nil && marking.Personal {
			err = decrypt(ctx, keys, &q)
		}
		if err != nil {
			return nil, err
		}
		key := intent.Stream
		if effect.ownIDs {
			key = intent.Cause.ID
		}
		response, err := send(ctx, key, q)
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

// KeyedByStream tunes a Call for another side that keeps one record per stream, such as the payment
// of an order. The key is the stream's id, and a changed request replaces a pending one at once.
//
// The response to a replaced request is late. The ids of the handler's events derive from their type
// and stream, and their cause is the event that led to the request.
func KeyedByStream(e *Effect) { e.ownIDs = false }

// Input returns the outcome of a call as an input for Core.Decide.
func (e Effect) Input(intent Intent, outcome event.Event) Input {
	in := intent.Cause
	in.Topic, in.Partition, in.Offset, in.Version = "", -1, -1, -1
	in.Stream, in.Type, in.Data = intent.Stream, outcome.EventType(), outcome
	return Input{StoredEvent: in, Outcome: !e.ownIDs}
}

// callKey returns the key of the call that an event starts. The version alone would repeat a key after the topic is recreated.
func callKey(entity, effect string, e *event.StoredEvent) string {
	return event.StepID(entity, effect+" "+e.ID+" "+strconv.FormatInt(e.Version, 10), e.Stream)
}

// requestText returns the value of unclaimed.Request.
func requestText(request any) string {
	data, err := fastjson.Marshal(request)
	if err != nil || reflect.ValueOf(request).Elem().IsZero() { // Many conditions return a zero request with false.
		return ""
	}
	return string(data)
}

func (c *Entity[S]) keepEndedCalls(j *journal, row *entityRow[S]) {
	for i := range c.calls {
		call := &c.calls[i]
		if _, known := row.Calls[call.effect.Name]; !known {
			j.step(c.firstNames.effect(deploy.Call, call.effect.Name)).keepEnded(func() string {
				request, _ := call.request(row.State)
				return requestText(request)
			})
		}
	}
}

// foldCall updates a call of a stream whose state e has just changed.
func (c *Entity[S]) foldCall(j *journal, row *entityRow[S], e *event.StoredEvent, call *call[S]) (err error) {
	name := call.effect.Name
	step := j.step(c.firstNames.effect(deploy.Call, name))
	isOutcome := func(key string) bool { return call.effect.isOutcome(j.tx, c.firstNames.of(deploy.Call, name), key, e) }
	before, known := row.Calls[name]
	if j.draft != nil && known && !before.Done && call.effect.ownIDs && unrecordedWriter(j.tx, j.stream, step.effect) == byOwnFold {
		step.held = before.Key
	}
	own := step.resume(occurrence{before.Key, known && (before.Done || isOutcome(before.Key))})
	request, wanted := call.request(row.State)
	next, data := own, []byte(before.Request)
	switch {
	case !wanted:
		next = occurrence{}
	case known && call.effect.ownIDs && !own.done && (!step.recorded.exists() || step.recorded == own):
		// Every attempt with this key must have the same request.
	default:
		if data, err = fastjson.Marshal(request); err != nil {
			return fmt.Errorf("encode the request of call %s: %w", name, err)
		}
		if !known || own != skipped && !bytes.Equal(data, before.Request) {
			if next = (occurrence{key: e.ID}); call.effect.ownIDs {
				next.key = callKey(c.name, step.effect, e)
			}
		}
	}
	next = step.settle(own, next, isOutcome, func() string { return requestText(request) })

	current := callState{Key: next.key, Request: data, Done: next.done}
	if !wanted {
		row.Calls = deleteKey(row.Calls, name)
	} else if row.Calls == nil {
		row.Calls = map[string]callState{name: current}
	} else {
		row.Calls[name] = current
	}
	switch wasPending := known && !before.Done; {
	case wanted && !next.done && (!wasPending || next.key != before.Key || !bytes.Equal(data, before.Request)):
		current.Correlation, current.TraceParent = e.Correlation, e.TraceParent
		pendingCalls.Put(j.tx, current, name, e.Stream)
	case wasPending && (!wanted || next.done):
		pendingCalls.Delete(j.tx, name, e.Stream)
	}
	return nil
}
