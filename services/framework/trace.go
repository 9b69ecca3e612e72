package framework

import (
	"cmp"
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/event"
)

// Only decisions and calls have spans. Folds have none, since every rebuild would repeat them.

// startSpans starts a span for each input, which the resulting events continue.
func (w *streamWriter) startSpans(tasks []task) (end func()) {
	if !w.tracer.On(context.Background()) {
		return func() {}
	}
	started := make([]trace.Span, len(tasks))
	for i := range tasks {
		t, callback := &tasks[i], tasks[i].callback
		traced, span := w.startDecision(t)
		started[i], t.span, t.input.TraceParent = span, span, cmp.Or(spans.TraceParent(traced), t.input.TraceParent)
		t.callback = func(result Result, err error) {
			span.SetAttributes(attribute.Bool("stela.decision.duplicate", result.Duplicate), attribute.Bool("stela.decision.refused", result.Refusal != ""))
			spans.Fail(span, err)
			callback(result, err)
		}
	}
	return func() {
		for _, span := range started {
			span.End()
		}
	}
}

// startDecision starts the span of a record that was read, or of a command, a timer or the outcome of a call.
func (w *streamWriter) startDecision(t *task) (context.Context, trace.Span) {
	in := &t.input
	ctx := spans.Extract(context.Background(), in.TraceParent)
	if in.record != nil {
		ctx, span := w.tracer.StartMessaging(ctx, spans.Process, in.Topic, append(spans.Position(in.Partition, in.Offset),
			attribute.String("messaging.consumer.group.name", w.definition.StoredName()+"."+w.definition.Topic))...)
		if id, _ := in.record.LastHeader(event.HeaderID); isText(string(id)) && len(id) > 0 {
			span.SetAttributes(attribute.String("messaging.message.id", string(id)), attribute.String("cloudevents.event_type", in.Type))
		}
		return ctx, span
	}
	data, _ := in.Data.(named)
	if _, isTimer := data.value.(dueTimer); !isTimer {
		return w.tracer.Start(ctx, "decide "+in.Type, trace.SpanKindInternal)
	}
	// A timer that sets itself again would otherwise extend one trace forever.
	ctx, span := w.tracer.Start(context.Background(), "decide "+in.Type, trace.SpanKindInternal)
	spans.Link(span, in.TraceParent)
	return ctx, span
}

// appendContext puts an append into the trace of the first input that has led to events. The append
// links to the traces of the others.
func appendContext(ctx context.Context, draft *Draft, tasks []task) context.Context {
	for i, verdict := range draft.Verdicts {
		if span := tasks[i].span; span != nil && verdict.Events > 0 && span.IsRecording() {
			return trace.ContextWithSpan(ctx, span)
		}
	}
	return ctx
}

// markParked makes the span of an input fail, although its callback gets no error.
func (t *task) markParked() {
	if t.span != nil {
		t.span.SetAttributes(attribute.Bool("stela.decision.parked", true))
		spans.Fail(t.span, ErrParked)
	}
}

// attempt makes a call once, in the trace of its cause. The outcome continues from the call's span.
func (s *callService) attempt(ctx context.Context, intent *Intent) (event.Event, error) {
	tracer := s.tracer
	if ctx = spans.Extract(ctx, intent.Cause.TraceParent); !tracer.On(context.Background()) {
		return s.effect.Call(ctx, *intent)
	}
	ctx, span := tracer.Start(ctx, "call "+s.effect.Name, trace.SpanKindInternal)
	defer span.End()
	intent.Cause.TraceParent = cmp.Or(spans.TraceParent(ctx), intent.Cause.TraceParent)
	outcome, err := s.effect.Call(ctx, *intent)
	if errors.Is(err, ErrUndecided) {
		span.SetAttributes(attribute.Bool("stela.call.undecided", true))
	} else {
		spans.Fail(span, err)
	}
	return outcome, err
}
