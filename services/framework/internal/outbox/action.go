package outbox

import (
	"bytes"
	"encoding/json"

	"github.com/stela-db/stela/client"
)

// Retry is the Op of the only Action that comes without a change or a note.
const Retry = "retry"

// An Action records who has intervened in a call or a timer, and why. The changes and notes of its record are
// the intervention itself, so no fold needs the action.
type Action struct {
	Op       string `json:"op"`
	Effect   string `json:"effect"`
	Key      string `json:"key"`
	Operator string `json:"operator"`
	Reason   string `json:"reason"`
}

// Change returns the change that writes the action.
func (a *Action) Change() Change { return Change{Op: Acted, Effect: a.Effect, Key: a.Key, Action: a} }

// ActionOf returns the action in a record, or nil. It is cheap for a record without one.
func ActionOf(r *client.Record) *Action {
	var value struct {
		Action *Action `json:"action"`
	}
	if !IsRecord(r) || !bytes.Contains(r.Value, []byte(`"action":`)) || json.Unmarshal(r.Value, &value) != nil {
		return nil
	}
	return value.Action
}
