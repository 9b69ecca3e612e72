package framework

import (
	"fmt"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/framework/internal/survey"
)

// Names of the extension attributes. The record header is "ce_" and the name.
const (
	correlationAttribute = "correlationid"
	causationAttribute   = "causationid"
	originAttribute      = survey.OriginAttribute // see state.Cause
	watermarkAttribute   = "watermarks"
	traceAttribute       = "traceparent"
)

// decode decodes a record. Topic, partition, offset and stream are set even if it returns an error.
// It converts a record in structured mode to binary mode.
func (c *Core) decode(r *client.Record) (event.StoredEvent, error) {
	e := event.StoredEvent{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Stream: string(r.Key), Version: -1, Time: r.Time.UTC()}
	if removed, ok := c.definition.removalOf(r); ok {
		e.Type, e.Data = removed.EventType(), removed
		return e, nil
	}
	if outbox.IsInternal(r) {
		c.decodeOutboxRecord(&e, r)
		return e, nil
	}
	var err error
	if c.definition.sources[r.Topic] != nil {
		err = c.definition.sources.decode(&e, r)
	} else {
		if r.Topic != c.definition.Topic {
			unwrapOf(c.decoders[r.Topic].Writer, r)
		}
		err = e.DecodeBy(c.decoders[r.Topic], r.LastHeader, r.Value)
	}
	if trusted := c.definition.trusted[r.Topic]; trusted != nil && err == nil {
		err = trusted.route(&e)
	}
	if c.definition.personal.exposes(r) {
		// A decision can encrypt an input's plaintext, but a fold cannot.
		if e.Value = nil; err == nil && !slices.Contains(c.definition.Inputs, r.Topic) {
			err = fmt.Errorf("%s: %w", e.Type, personal.ErrPlaintext)
		}
	}
	return e, err
}

// Decode decodes an event that was read over HTTP.
func Decode(topic, stream string, e client.Event) (event.StoredEvent, error) {
	headers := map[string]string{
		event.HeaderID: e.ID, event.HeaderType: e.Type, event.HeaderSource: e.Source, event.HeaderSubject: e.Subject,
		event.HeaderTime:        e.Time.Format(timeFormat),
		event.HeaderCorrelation: e.Extension(correlationAttribute), event.HeaderCausation: e.Extension(causationAttribute),
		event.HeaderTraceParent: e.Extension(traceAttribute),
	}
	recorded := event.StoredEvent{Topic: topic, Partition: -1, Offset: e.Offset, Stream: stream, Version: e.Version, Time: e.Time}
	err := recorded.Decode(func(name string) ([]byte, bool) {
		value, ok := headers[name]
		return []byte(value), ok
	}, e.Data)
	return recorded, err
}

const timeFormat = "2006-01-02T15:04:05.999999999Z07:00"

// Encode returns the client's form of an event: ID, Type, Source, Stream, Time, causes and Data of e.
func Encode(e *event.StoredEvent) (client.Event, error) {
	data, err := marshal(e.Data)
	if err != nil {
		return client.Event{}, fmt.Errorf("encode %s: %w", e.Type, err)
	}
	wire := client.Event{
		ID: e.ID, Type: e.Type, Source: e.Source, Subject: e.Stream, Time: e.Time,
		Extensions: append(make([]client.Attribute, 0, 6), // with room for the trace, the origin, the result and the watermarks
			client.Attribute{Name: correlationAttribute, Value: e.Correlation}, client.Attribute{Name: causationAttribute, Value: e.Causation}),
		Data: data,
		// The subject and the causes come from inputs, which may contain any characters. Rejecting
		// them here would stall the service.
		Unchecked: true,
	}
	if e.TraceParent != "" {
		wire.Extensions = append(wire.Extensions, client.Attribute{Name: traceAttribute, Value: e.TraceParent})
	}
	return wire, nil
}
