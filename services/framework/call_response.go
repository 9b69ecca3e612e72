package framework

import (
	"encoding/json"
	"fmt"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/internal/fastjson"
)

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

// WithSender returns the effect of a NewCall with another function in place of send, for tests. The
// function must have the same type. Call it before Definition.WithKeys.
func (e Effect) WithSender(send any) (Effect, error) {
	if e.withSender == nil {
		return e, fmt.Errorf("effect %s was not declared with NewCall", e.Name)
	}
	return e.withSender(send)
}

// Input returns the outcome of a call as an input for Core.Decide.
func (e Effect) Input(intent Intent, outcome event.Event) Input {
	in := intent.Cause
	in.Topic, in.Partition, in.Offset, in.Version = "", -1, -1, -1
	in.Stream, in.Type, in.Data = intent.Stream, outcome.EventType(), outcome
	return Input{StoredEvent: in, Outcome: !e.ownIDs}
}
