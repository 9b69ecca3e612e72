package client

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/stela-db/stela/internal/spans"
)

// TracerProvider returns Config.TracerProvider, for code that adds spans of its own. A nil client
// has none.
func (c *Client) TracerProvider() trace.TracerProvider {
	if c == nil {
		return nil
	}
	return c.config.TracerProvider
}

// TraceContext returns a context whose spans continue the trace in which the record was written.
func (r *Record) TraceContext(ctx context.Context) context.Context {
	return spans.Extract(ctx, r.traceParent())
}

// TraceContext returns a context whose spans continue the trace in which the event was appended.
func (e *Event) TraceContext(ctx context.Context) context.Context {
	return spans.Extract(ctx, e.Extension(spans.Header))
}

// traceParent prefers the attribute of an event to the header of Kafka's instrumentations, as services do.
func (r *Record) traceParent() string {
	value, found := r.LastHeader("ce_" + spans.Header)
	if !found {
		value, _ = r.Header(spans.Header)
	}
	return string(value)
}

func (c *Client) startSpan(ctx context.Context, o spans.Operation, topic string, messages int) (context.Context, trace.Span) {
	ctx, span := c.tracer.StartMessaging(ctx, o, topic, attribute.String("messaging.client.id", c.config.ClientID))
	if messages > 1 {
		span.SetAttributes(attribute.Int("messaging.batch.message_count", messages))
	}
	return ctx, span
}

// An appendSpan is the span of an append, and stamps its events.
type appendSpan struct {
	trace.Span
	caller, own string // traceparents
}

func (c *Client) startAppend(ctx context.Context, topic string, events int) (context.Context, appendSpan) {
	caller := spans.TraceParent(ctx)
	ctx, span := c.startSpan(ctx, spans.Append, topic, events)
	return ctx, appendSpan{span, caller, spans.TraceParent(ctx)}
}

// stamp makes an event continue the trace of the append. One that belongs to another trace stays in
// it, and is linked. The event must be a copy, since its extensions are replaced.
func (s appendSpan) stamp(e *Event) {
	if given := e.Extension(spans.Header); s.own == "" || given != "" && given != s.caller {
		spans.Link(s, given)
		return
	}
	others := slices.DeleteFunc(slices.Clone(e.Extensions), func(a Attribute) bool { return a.Name == spans.Header })
	e.Extensions = append(others, Attribute{Name: spans.Header, Value: s.own})
}

// end does not count a conflict as a failure, because it is how writers normally take turns.
func (s appendSpan) end(partition int32, offset int64, err error) {
	switch {
	case errors.As(err, new(*ConflictError)), errors.As(err, new(*ConditionError)):
		s.SetAttributes(attribute.Bool("stela.append.conflict", true))
	case err != nil:
		spans.Fail(s, err)
	default:
		s.SetAttributes(spans.Position(partition, offset)...)
	}
	s.End()
}

func (s *Stream) appendTraced(ctx context.Context, expected Expected, events []Event) (AppendResult, error) {
	ctx, span := s.client.startAppend(ctx, s.topic, len(events))
	events = slices.Clone(events)
	for i := range events {
		span.stamp(&events[i])
	}
	if len(events) == 1 {
		span.SetAttributes(attribute.String("messaging.message.id", events[0].ID), attribute.String("cloudevents.event_type", events[0].Type))
	}
	at, err := s.append(ctx, expected, events)
	span.end(at.Partition, at.FirstOffset, err)
	return at, err
}

func (c *Client) appendTraced(ctx context.Context, topic string, request TopicAppend) (TopicAppendResult, error) {
	ctx, span := c.startAppend(ctx, topic, len(request.Events))
	request.Events = slices.Clone(request.Events)
	for i := range request.Events {
		span.stamp(&request.Events[i].Event)
	}
	at, err := c.append(ctx, topic, request)
	span.end(0, at.FirstOffset, err)
	return at, err
}

// prepareTraced sends a copy of the record, which has the context of its span unless it has another.
func (p *Producer) prepareTraced(ctx context.Context, r *Record) (*kgo.Record, func(error) error) {
	ctx, span := p.client.startSpan(ctx, spans.Send, r.Topic, 1)
	stamped := *r
	if given, own := r.traceParent(), spans.TraceParent(ctx); given != "" || own == "" {
		spans.Link(span, given)
	} else {
		stamped.Headers = append(slices.Clip(r.Headers), Header{Name: spans.Header, Value: []byte(own)})
	}
	wire := stamped.toKafka()
	return wire, func(err error) error {
		if err = r.setOutcome(wire, err); err == nil {
			span.SetAttributes(spans.Position(r.Partition, r.Offset)...)
		}
		spans.End(span, err)
		return err
	}
}

// startSpan starts the span of a poll or a commit, with links to the traces of its records.
func (c *Consumer) startSpan(ctx context.Context, o spans.Operation, records []Record) trace.Span {
	topic := records[0].Topic
	if slices.ContainsFunc(records, func(r Record) bool { return r.Topic != topic }) {
		topic = ""
	}
	_, span := c.client.startSpan(ctx, o, topic, len(records))
	span.SetAttributes(attribute.String("messaging.consumer.group.name", c.group))
	const maxLinks = 128 // The SDK keeps no more by default.
	for i := 0; i < min(len(records), maxLinks) && span.IsRecording(); i++ {
		spans.Link(span, records[i].traceParent())
	}
	return span
}
