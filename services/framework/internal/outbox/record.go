package outbox

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/internal/fastjson"
)

// All records have this type and source, whatever they change, because version 0.6 skips no others in every
// role. It would pass another source to OnForeign, and park another type.
const (
	Type   = "stela.call.started"
	Source = "/stela"
)

// IsInternal reports whether a record is the framework's own, and so no event to any reader.
func IsInternal(r *client.Record) bool {
	if eventType, _ := r.LastHeader(event.HeaderType); string(eventType) != Type {
		return false
	}
	source, _ := r.LastHeader(event.HeaderSource)
	return string(source) == Source
}

// IsRecord reports whether a record has changes. Versions 0.6 and 0.7 have also stored internal records without
// changes, for the calls of conditions. Those have no cause.
func IsRecord(r *client.Record) bool {
	if !IsInternal(r) {
		return false
	}
	cause, _ := r.LastHeader(event.HeaderCausation)
	return len(cause) > 0
}

// An Op is what a change does.
type Op string

// A change other than Start has no effect unless its key is pending.
const (
	Start  Op = "start"
	Move   Op = "move" // only for a timer
	Cancel Op = "cancel"
	End    Op = "end" // the handler has decided on the response, or on the due timer
	// Noted is stored apart from the other changes, because version 0.7 would park a record with an unknown one.
	Noted Op = "note"
	Acted Op = "action" // It is stored apart too, and Decode leaves it out.
)

// A Change concerns one call or timer.
type Change struct {
	Op     Op              `json:"op"`
	Effect string          `json:"effect"`
	Key    string          `json:"key"`
	Due    *time.Time      `json:"due,omitempty"`  // in the Start or Move of a timer
	Data   json.RawMessage `json:"data,omitempty"` // the request or the payload, in a Start
	// Alias is the key by which the program knows a timer that its own handler has moved. That is an End and a Start.
	Alias string `json:"alias,omitempty"`
	// InputTime is the time that the timer's handler gets in place of Due. Only an operator's Move has one.
	InputTime *time.Time `json:"inputTime,omitempty"`

	Note   *Note   `json:"-"` // in a Noted
	Action *Action `json:"-"` // in an Acted
}

type record struct {
	Changes []Change `json:"changes"`
	Notes   []*Note  `json:"notes,omitempty"` // They take effect after the changes.
	Action  *Action  `json:"action,omitempty"`
}

// Encode returns the value of a record.
func Encode(changes []Change) ([]byte, error) {
	r := record{Changes: make([]Change, 0, len(changes))}
	for _, c := range changes {
		switch c.Op {
		case Noted:
			r.Notes = append(r.Notes, c.Note)
		case Acted:
			r.Action = c.Action
		default:
			r.Changes = append(r.Changes, c)
		}
	}
	return fastjson.Marshal(&r)
}

// Decode returns the changes in a record's value. It rejects an operation of a later release.
func Decode(value []byte) ([]Change, error) {
	var r record
	if err := fastjson.Unmarshal(value, &r); err != nil {
		return nil, fmt.Errorf("parse %s: %w", Type, err)
	}
	for _, c := range r.Changes {
		isKnown := c.Op == Start || c.Op == Cancel || c.Op == End || c.Op == Move && c.Due != nil
		if !isKnown || c.Key == "" || c.Effect == "" {
			return nil, fmt.Errorf("this release does not know the change %q of %q", c.Op, c.Effect)
		}
	}
	for _, note := range r.Notes {
		if note != nil {
			r.Changes = append(r.Changes, note.Change())
		}
	}
	return r.Changes, nil
}
