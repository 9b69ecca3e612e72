package clustertest

import (
	"slices"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/stela-db/stela/client"
)

func TestSpans(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	config := startNode(t)
	recorder := tracetest.NewSpanRecorder()
	config.TracerProvider = sdk.NewTracerProvider(sdk.WithSpanProcessor(recorder))
	c, err := client.New(config)
	must(err)
	defer c.Close()
	create(t, c, "orders", 1)
	ctx, root := config.TracerProvider.Tracer("test").Start(t.Context(), "checkout")
	last := func(name string, kind trace.SpanKind, want ...attribute.KeyValue) sdk.ReadOnlySpan {
		t.Helper()
		span := recorder.Ended()[len(recorder.Ended())-1]
		if span.Name() != name || span.SpanKind() != kind || span.Parent().SpanID() != root.SpanContext().SpanID() || span.Status().Code == codes.Error {
			t.Errorf("got %s of kind %v with status %v, wanted %s", span.Name(), span.SpanKind(), span.Status(), name)
		}
		for _, a := range append(want, attribute.String("messaging.system", "kafka"), attribute.String("messaging.destination.name", "orders")) {
			if !slices.Contains(span.Attributes(), a) {
				t.Errorf("%s has no %v in %v", name, a, span.Attributes())
			}
		}
		return span
	}

	events := []client.Event{{ID: "1", Type: "placed", Source: "/test"}}
	_, err = c.Stream("orders", "a").Append(ctx, client.ExpectNone, events...)
	must(err)
	sent := []sdk.ReadOnlySpan{last("append orders", trace.SpanKindProducer, attribute.String("messaging.message.id", "1"))}
	_, _ = c.Stream("orders", "a").Append(ctx, client.ExpectNone, client.Event{ID: "2", Type: "placed", Source: "/test"})
	last("append orders", trace.SpanKindProducer, attribute.Bool("stela.append.conflict", true))
	_, err = c.Append(ctx, "orders", client.TopicAppend{Events: []client.TopicEvent{{Key: "b", ID: "3", Type: "placed", Source: "/test"}}})
	must(err)
	sent = append(sent, last("append orders", trace.SpanKindProducer, attribute.Int64("messaging.kafka.offset", 1)))

	producer, err := c.Producer(client.ProducerConfig{})
	must(err)
	defer producer.Close()
	record := &client.Record{Topic: "orders", Key: []byte("c")}
	must(producer.Produce(ctx, record))
	sent = append(sent, last("send orders", trace.SpanKindProducer, attribute.Int64("messaging.kafka.offset", 2)))
	if events[0].Extensions != nil || record.Headers != nil || record.Offset != 2 {
		t.Errorf("the caller's messages became %+v and %+v", events[0], record)
	}

	consumer, err := c.Consumer(client.ConsumerConfig{Group: "billing", Topics: []string{"orders"}})
	must(err)
	defer consumer.Close()
	for _, span := range sent {
		records, err := consumer.Poll(ctx, 1)
		must(err)
		polled := last("poll orders", trace.SpanKindClient, attribute.String("messaging.consumer.group.name", "billing"))
		carried := trace.SpanContextFromContext(records[0].TraceContext(t.Context()))
		if id := span.SpanContext().SpanID(); carried.SpanID() != id || len(polled.Links()) != 1 || polled.Links()[0].SpanContext.SpanID() != id {
			t.Errorf("record %d carries %v and its poll links to %v, wanted %v", records[0].Offset, carried.SpanID(), polled.Links(), id)
		}
		must(consumer.Commit(ctx, records...))
		last("commit orders", trace.SpanKindClient, attribute.String("messaging.operation.type", "settle"))
	}
}
