package frameworktest

import (
	"context"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/internal/fastjson"
)

// storedRecord returns an event in the form that the server gives it.
func storedRecord(topic, stream string, e *client.Event) client.Record {
	record := client.Record{Topic: topic, Key: []byte(stream), Value: e.Data, Time: e.Time}
	attributes := []client.Attribute{
		{Name: "id", Value: e.ID},
		{Name: "type", Value: e.Type},
		{Name: "source", Value: e.Source},
		{Name: "time", Value: e.Time.Format(time.RFC3339Nano)},
	}
	for _, a := range slices.Concat(attributes, e.Extensions) {
		record.Headers = append(record.Headers, client.Header{Name: "ce_" + a.Name, Value: []byte(a.Value)})
	}
	return record
}

// inputHeaders returns the headers of another program's record: none without a type, and only the
// type without a writer.
func inputHeaders(eventType, writer, id string, now time.Time) []client.Header {
	switch {
	case eventType == "":
		return nil
	case writer == "":
		return []client.Header{{Name: event.HeaderType, Value: []byte(eventType)}}
	}
	return storedRecord("", "", &client.Event{ID: id, Type: eventType, Source: event.Source(writer), Time: now}).Headers
}

// plainJSON returns a value's JSON with its personal fields in plaintext, or a []byte as it is.
func plainJSON(value any) ([]byte, error) {
	if data, ok := value.([]byte); ok {
		return data, nil
	}
	return personal.Reveal(fastjson.Addressable(value))
}

// storedJSON is like plainJSON, but encrypts the personal fields.
func storedJSON(ctx context.Context, keys *personal.Keys, stream string, value any) ([]byte, error) {
	if data, ok := value.([]byte); ok {
		return data, nil
	}
	return keys.Marshal(ctx, stream, fastjson.Addressable(value))
}
