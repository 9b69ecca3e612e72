package framework

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/internal/fastjson"
	"github.com/stela-db/stela/services/state"
)

// RefusalLate is the reason in the list of rejected inputs for a late response without OnLate.
const RefusalLate = "the response came after the state had withdrawn its call: undo the call's effect if it had one, or declare OnLate"

// A callResponse is the value of a call's outcome, whose id is the key of the call.
type callResponse struct {
	name    string
	request json.RawMessage
	value   any
}

func (in *Input) response() (callResponse, bool) {
	n, _ := in.Data.(named)
	r, ok := n.value.(callResponse)
	return r, ok
}

// MarshalJSON returns the JSON of the response alone.
func (r callResponse) MarshalJSON() ([]byte, error) {
	return json.Marshal(fastjson.Addressable(r.value))
}

// keyedCause returns the cause of the events of a KeyedByStream call. Its origin tells apart the
// calls and timers that one event has started.
func keyedCause(stream, name, key string) state.Cause {
	return state.Cause{Stream: stream, ID: key, Origin: "call-" + name}
}

// OnLate declares the handler of a response that comes after the state has stopped asking for its
// Call, as after a Timeout. Its events are appended at most once per call. Without OnLate, the
// service logs such a response and lists it among the rejected inputs.
//
// A withdrawn call is not repeated, so its response may never come. To undo a call's effect for
// certain, let the state ask for a second call that cancels the first.
func OnLate[S, Q, R any](c *Entity[S], name string, handle func(d *Decider, s S, request Q, response R) error) {
	call := c.callNamed(name)
	if call == nil || call.late != nil || call.types != [2]reflect.Type{reflect.TypeFor[Q](), reflect.TypeFor[R]()} {
		mistake("OnLate for %q comes once, after the Call of that name, and has its types of request and response", name)
	}
	call.late = func(d *Decider, s S, r callResponse) error {
		request, err := unmarshal[Q](name, r.request)
		if err != nil {
			return err
		}
		response, _ := r.value.(R)
		return handle(d, s, request, response)
	}
}

type sentRequest struct {
	data json.RawMessage
	of   reflect.Type
}

// SentRequest returns the request whose response the handler of a Call decides on. The state may have moved on since
// the call began, so take from the request what the response is about, such as the month of a charge. Its personal
// values are encrypted. In another handler, or if Q is not the type of the call's request, the decision fails.
func SentRequest[Q any](d *Decider) (request Q) {
	var err error
	if wanted := reflect.TypeFor[Q](); wanted == d.sent.of {
		request, err = unmarshal[Q]("the request", d.sent.data)
	} else {
		err = fmt.Errorf("SentRequest[%v] is only for the handler of a Call whose request has that type", wanted)
	}
	d.err = cmp.Or(d.err, err)
	return request
}

func (c *Entity[S]) callNamed(name string) *call[S] {
	if i := slices.IndexFunc(c.calls, func(call call[S]) bool { return call.effect.Name == name }); i >= 0 {
		return &c.calls[i]
	}
	return nil
}

// respond passes a response to the handler that the state of its call selects.
func (c *Entity[S]) respond(d *Decider, row *entityRow[S], r callResponse, key string) error {
	call, current := c.callNamed(r.name), row.Calls[r.name]
	d.sent = sentRequest{r.request, call.types[0]}
	switch {
	case current.Key == key && current.Done, hasResponded(d.tx, d.stream, c.firstNames.of(deploy.Call, r.name), key):
		return nil
	case current.Key == key:
		return call.handle(d, row.State, r)
	case call.late != nil:
		return call.late(d, row.State, r)
	}
	return Refuse(RefusalLate)
}

// isOutcome reports whether an event records the response to a call.
func (e *Effect) isOutcome(tx *state.Tx, firstName, key string, stored *event.StoredEvent) bool {
	return key == stored.Causation && (e.ownIDs || hasResponded(tx, stored.Stream, firstName, key))
}

// hasResponded reports whether a KeyedByStream call has its outcome. Earlier releases do not name the call.
func hasResponded(tx *state.Tx, stream, name, key string) bool {
	_, found := tx.Cause(keyedCause(stream, name, key))
	if !found {
		_, found = tx.Cause(keyedCause(stream, "", key))
	}
	return found
}

// WithSender returns the effect of a Call with another function in place of send, for tests. The
// function must have the same type. Call it before Definition.WithKeys.
func (e Effect) WithSender(send any) (Effect, error) {
	if e.withSender == nil {
		return e, fmt.Errorf("effect %s was not declared with Call", e.Name)
	}
	return e.withSender(send)
}

// HandlesLate reports whether the effect is a Call with OnLate.
func (e Effect) HandlesLate() bool { return e.handlesLate }
