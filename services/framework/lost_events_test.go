package framework

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/event"
)

// The state has folded the whole topic and counted fewer events than the stream's version says, as after a rebuild from a log with a
// gap. No later event can close it, so the input must not wait for one.
func TestStreamWithLostEvents(t *testing.T) {
	node, err := server.New(server.Config{Storage: vfs.NewMem(), Kafka: []server.Listener{{Bind: "127.0.0.1:0"}}, HTTP: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	log, err := client.New(client.Config{Brokers: []string{node.Addresses().Kafka["PLAINTEXT"]}, WithoutUnseen: true})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	limited, stop := context.WithTimeout(t.Context(), 30*time.Second)
	defer stop()
	core, definition := newCore(t), toy()
	if err := log.CreateTopics(limited, client.Topic{Name: definition.Topic, Partitions: 1, Configs: map[string]string{"eventstore.enable": "true"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := log.Stream(definition.Topic, "s").Append(limited, client.ExpectNone, client.Event{ID: "lost", Type: "t", Source: "s"}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(limited)
	defer cancel(nil)
	s := &session{
		definition: &definition, client: log, core: core, logger: slog.New(slog.DiscardHandler), now: time.Now, counts: &counts{},
		folded: newPosition(client.Offsets{definition.Topic: {1}}), cancel: cancel,
	}
	var got error
	in := Input{StoredEvent: event.StoredEvent{Topic: event.OrderEvents, ID: "i"}}
	s.decide(ctx, "s", []task{{input: in, callback: func(_ Result, err error) { got = err }}})
	if !errors.Is(got, errUndecidable) || context.Cause(ctx) != nil {
		t.Errorf("the input gave %v, the service ended with %v", got, context.Cause(ctx))
	}
}
