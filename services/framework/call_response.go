package framework

import (
	"encoding/json"
	"fmt"
	"reflect"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/internal/fastjson"
)

// A callResponse is the value of an input that concerns a call.
type callResponse struct {
	name, key string
	request   json.RawMessage
	value     any // the response, calls.Kept or a *calls.Report
}

func (r callResponse) isKept() bool {
	_, ok := r.value.(calls.Kept)
	return ok
}

// encodeResponse returns the JSON of a response, or nil if the handler would not get the same value from it.
func encodeResponse[R any](d *Decider, value any) json.RawMessage {
	response, _ := value.(R)
	data, _ := encodeStored(d, response) // The note says that the response is lost, and the worker keeps it in memory.
	if reflect.TypeFor[R]().Kind() == reflect.Interface {
		// JSON drops the dynamic type, by which a handler would tell such responses apart.
		if read, err := outbox.Read[R](data); err != nil || !reflect.DeepEqual(read, response) {
			return nil
		}
	}
	return data
}

// decodeResponse returns a stored response as send has returned it, with its personal values decrypted.
func decodeResponse[R any](d *Decider, data []byte) (any, error) {
	if len(data) == 0 {
		data = []byte("null")
	}
	response, err := outbox.Read[R](data)
	if err != nil {
		return nil, fmt.Errorf("the stored response waits for a release that can read it: %w", err)
	}
	if len(personal.KeyTopics(data)) > 0 {
		err = d.Open(&response)
	}
	return response, err
}

func (in *Input) response() (callResponse, bool) {
	n, _ := in.Data.(named)
	r, ok := n.value.(callResponse)
	return r, ok
}

func (in *Input) isReport() bool {
	r, _ := in.response()
	_, isReport := r.value.(*calls.Report)
	return isReport
}

// MarshalJSON returns the JSON of the response alone.
func (r callResponse) MarshalJSON() ([]byte, error) {
	if _, isReport := r.value.(*calls.Report); isReport {
		return []byte("{}"), nil
	}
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
	switch value := outcome.(type) {
	case calls.Kept, *calls.Report:
		request, _ := intent.Row.(json.RawMessage)
		outcome = named{e.Name, callResponse{e.Name, in.ID, request, value}}
		if report, ok := value.(*calls.Report); ok {
			in.ID = report.ID(intent.Stream, in.ID)
		}
	}
	in.Stream, in.Type, in.Data = intent.Stream, outcome.EventType(), outcome
	return Input{StoredEvent: in}
}
