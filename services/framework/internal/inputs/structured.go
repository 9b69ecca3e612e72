package inputs

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/cloudevents"
	"github.com/stela-db/stela/services/event"
)

var errMalformedStructured = errors.New("the value is not a CloudEvent with an id, as its content-type says")

// IsStructured reports whether a record's value is a whole CloudEvent, by the rule of the HTTP API.
func IsStructured(r *client.Record) bool {
	contentType, _ := r.LastHeader(event.HeaderContentType)
	if len(contentType) < len(cloudevents.Structured) {
		return false
	}
	_, hasForm := r.LastHeader(cloudevents.HeaderData)
	return !hasForm && cloudevents.MediaType(string(contentType)) == cloudevents.Structured
}

// InBinaryMode returns a structured record with its attributes in headers and its data as the value.
func InBinaryMode(r client.Record) (client.Record, error) {
	var members map[string]json.RawMessage
	if json.Unmarshal(r.Value, &members) != nil || members["id"] == nil {
		return r, errMalformedStructured
	}
	maps.DeleteFunc(members, func(_ string, value json.RawMessage) bool { return string(value) == "null" })
	if r.Value = members["data"]; members["data_base64"] != nil && (r.Value != nil || json.Unmarshal(members["data_base64"], &r.Value) != nil) {
		return r, errMalformedStructured
	}
	r.Headers = slices.DeleteFunc(slices.Clone(r.Headers), func(h client.Header) bool {
		return h.Name == event.HeaderContentType || strings.HasPrefix(h.Name, "ce_")
	})
	if members["time"] == nil {
		members["time"] = r.Time.UTC().AppendFormat(nil, time.RFC3339Nano)
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if text := string(members[name]); name != "data" && name != "data_base64" {
			_ = json.Unmarshal(members[name], &text) // A value that is no string keeps its spelling.
			r.Headers = append(r.Headers, client.Header{Name: "ce_" + name, Value: []byte(text)})
		}
	}
	return r, nil
}

// QuotedText returns the JSON of a record's value, if the HTTP API shows that value as text.
func QuotedText(r *client.Record) ([]byte, bool) {
	if form, _ := r.LastHeader(cloudevents.HeaderData); cloudevents.Form(form) != cloudevents.FormText {
		return nil, false
	}
	quoted, err := json.Marshal(string(r.Value))
	return quoted, err == nil
}
