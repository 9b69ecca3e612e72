package streams

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/cloudevents"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// Content is what a retry has in common with its original, besides the source and the id.
type Content struct {
	eventType string
	data      []byte
	isJSON    bool
}

// ContentOf returns the content of an event. It does not refer to the record's memory.
func ContentOf(r *record.Record) Content {
	eventType, _ := tags.Describe(r.Headers, r.Value)
	if _, binaryMode := r.Header(HeaderEventID); !binaryMode && isStructured(r) {
		var event map[string]json.RawMessage
		if json.Unmarshal(r.Value, &event) == nil && event["data"] != nil {
			return Content{eventType, event["data"], true}
		}
	}
	kind, _ := r.Header(headerContentType)
	return Content{eventType, bytes.Clone(r.Value), len(kind) == 0 || cloudevents.IsJSON(string(kind))}
}

// Repeats reports whether an event with this content is a retry of a stored one. A writer may format and encrypt
// its JSON anew for each attempt. Of an erased event only the type is left, and a retry must not bring its data back.
func (c Content) Repeats(stored Content, erased bool) bool {
	switch {
	case c.eventType != stored.eventType:
		return false
	case erased || bytes.Equal(c.data, stored.data):
		return true
	case !c.isJSON || !stored.isJSON:
		return false
	}
	a, validA := decodeJSON(c.data)
	b, validB := decodeJSON(stored.data)
	return validA && validB && sameJSON(a, b)
}

// decodeJSON keeps the text of numbers, because a float would round long ones.
func decodeJSON(text []byte) (value any, valid bool) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	valid = utf8.Valid(text) && decoder.Decode(&value) == nil && len(bytes.TrimSpace(text[decoder.InputOffset():])) == 0
	return value, valid
}

// sameJSON compares two decoded values. An encrypted value equals any other.
func sameJSON(a, b any) bool {
	if isEncrypted(a) || isEncrypted(b) {
		return true
	}
	switch a := a.(type) {
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, sameJSON)
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, sameJSON)
	}
	return a == b
}

// isEncrypted recognizes the values that client/personal stores.
func isEncrypted(value any) bool {
	object, _ := value.(map[string]any)
	return len(object) == 1 && (object["$personal"] != nil || object["$forgotten"] != nil)
}
