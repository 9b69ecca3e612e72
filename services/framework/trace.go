package framework

import (
	"cmp"
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/event"
)

// Only decisions and calls have spans. Folds have none, since every rebuild would repeat them.

// decideTraced is decide with a span for each input, which the resulting events continue. The inputs
// may belong to different traces; their one append is in that of the first, and links to the others.
func (s *session) decideTraced(ctx context.Context, stream string, tasks []task) {
	if !s.tracer.On(context.Background()) {
		s.decide(ctx, stream, tasks)
		return
	}
	started := make([]trace.Span, len(tasks))
	for i := range tasks {
		t, callback := &tasks[i], tasks[i].callback
		traced, span := s.startDecision(&t.input.StoredEvent, t.record != nil)
		started[i], t.input.TraceParent = span, cmp.Or(spans.TraceParent(traced), t.input.TraceParent)
		t.callback = func(result Result, err error) {
			span.SetAttributes(attribute.Bool("stela.decision.duplicate", result.Duplicate), attribute.Bool("stela.decision.refused", result.Refusal != ""))
			spans.Fail(span, err)
			callback(result, err)
		}
	}
	s.decide(trace.ContextWithSpan(ctx, started[0]), stream, tasks)
	for _, span := range started {
		span.End()
	}
}

// startDecision starts the span of a record that was read, or of a command, a timer or the outcome of a call.
func (s *session) startDecision(in *event.StoredEvent, read bool) (context.Context, trace.Span) {
	ctx := spans.Extract(context.Background(), in.TraceParent)
	if !read {
		return s.tracer.Start(ctx, "decide "+in.Type, trace.SpanKindInternal)
	}
	return s.tracer.StartMessaging(ctx, spans.Process, in.Topic, append(spans.Position(in.Partition, in.Offset),
		attribute.String("messaging.consumer.group.name", s.definition.Name), attribute.String("messaging.message.id", in.ID),
		attribute.String("messaging.message.conversation_id", in.Correlation), attribute.String("cloudevents.event_type", in.Type))...)
}

// attempt makes a call once, in the trace of its cause. The outcome continues from the call's span.
func (w *worker) attempt(ctx context.Context, intent *Intent) (event.Event, error) {
	tracer := w.session.tracer
	if !tracer.On(context.Background()) {
		return w.effect.Call(ctx, *intent)
	}
	ctx, span := tracer.Start(spans.Extract(ctx, intent.Cause.TraceParent), "call "+w.effect.Name, trace.SpanKindInternal)
	intent.Cause.TraceParent = cmp.Or(spans.TraceParent(ctx), intent.Cause.TraceParent)
	outcome, err := w.effect.Call(ctx, *intent)
	spans.End(span, err)
	return outcome, err
}
