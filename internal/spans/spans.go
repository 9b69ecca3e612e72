// Package spans starts the OpenTelemetry spans of the client and the services, and carries their
// context as the text of a W3C traceparent.
//
// Without a provider, nothing here allocates or changes a context.
package spans

import (
	"context"
	"errors"
	"fmt"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Header is the name of the trace context in HTTP requests, records and CloudEvents.
const Header = "traceparent"

const scope = "github.com/stela-db/stela"

// A Tracer starts spans. The zero value is off.
type Tracer struct{ tracer trace.Tracer }

// New returns the tracer of a provider, which may be nil.
func New(provider trace.TracerProvider) Tracer {
	if provider == nil {
		return Tracer{}
	}
	return Tracer{provider.Tracer(scope)}
}

// Of returns the tracer of the span in a context. It is off unless that span is being recorded.
func Of(ctx context.Context) Tracer {
	if span := trace.SpanFromContext(ctx); span.IsRecording() {
		return New(span.TracerProvider())
	}
	return Tracer{}
}

type housekeepingKey struct{}

// Housekeeping returns a context whose work starts no trace of its own.
func Housekeeping(ctx context.Context) context.Context {
	return context.WithValue(ctx, housekeepingKey{}, true)
}

// On reports whether the work of a context gets spans.
func (t Tracer) On(ctx context.Context) bool {
	return t.tracer != nil && (ctx.Value(housekeepingKey{}) == nil || trace.SpanContextFromContext(ctx).IsValid())
}

// Start starts a span, which the caller passes to End. The tracer must be on.
func (t Tracer) Start(ctx context.Context, name string, kind trace.SpanKind, attributes ...attribute.KeyValue) (context.Context, trace.Span) {
	return t.tracer.Start(ctx, name, trace.WithSpanKind(kind), trace.WithAttributes(attributes...))
}

// An Operation is a step in the life of a message, as the semantic conventions for messaging have it.
type Operation struct {
	Name, Type string
	Kind       trace.SpanKind
}

// The operations.
var (
	Send    = Operation{"send", "send", trace.SpanKindProducer}
	Append  = Operation{"append", "send", trace.SpanKindProducer}
	Poll    = Operation{"poll", "receive", trace.SpanKindClient}
	Process = Operation{"process", "process", trace.SpanKindConsumer}
	Commit  = Operation{"commit", "settle", trace.SpanKindClient}
)

// StartMessaging starts the span of an operation on a topic, which is "" if there are several.
func (t Tracer) StartMessaging(ctx context.Context, o Operation, topic string, attributes ...attribute.KeyValue) (context.Context, trace.Span) {
	// Tools know Stela's topics, partitions and groups by the protocol that its clients speak.
	attributes = append(attributes, attribute.String("messaging.system", "kafka"),
		attribute.String("messaging.operation.name", o.Name), attribute.String("messaging.operation.type", o.Type))
	if topic == "" {
		return t.Start(ctx, o.Name, o.Kind, attributes...)
	}
	return t.Start(ctx, o.Name+" "+topic, o.Kind, append(attributes, attribute.String("messaging.destination.name", topic))...)
}

// Position returns the attributes of a record's place in its topic.
func Position(partition int32, offset int64) []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.String("messaging.destination.partition.id", fmt.Sprint(partition)), attribute.Int64("messaging.kafka.offset", offset),
	}
}

// Link relates a span to the one of a traceparent, if that is valid.
func Link(span trace.Span, traceParent string) {
	if other := trace.SpanContextFromContext(Extract(context.Background(), traceParent)); other.IsValid() {
		span.AddLink(trace.Link{SpanContext: other})
	}
}

// Fail marks a span as failed, unless err is nil.
func Fail(span trace.Span, err error) {
	if err == nil {
		return
	}
	cause := err
	for errors.Unwrap(cause) != nil {
		cause = errors.Unwrap(cause)
	}
	// The text of an error may quote a record, which must not leave for a system with other permissions.
	span.SetAttributes(attribute.String("error.type", fmt.Sprintf("%T", cause)))
	span.SetStatus(codes.Error, "")
}

// End ends a span with the outcome of its work.
func End(span trace.Span, err error) {
	Fail(span, err)
	span.End()
}

// TraceParent returns the traceparent of the span in a context, or "".
func TraceParent(ctx context.Context) string {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ""
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier[Header]
}

// Extract returns a context whose spans are children of a traceparent, or ctx if that is not valid.
func Extract(ctx context.Context, traceParent string) context.Context {
	if traceParent == "" {
		return ctx
	}
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{Header: traceParent})
}
