package framework

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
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
	// An append may fall back to HTTP. The node would answer the same, but start a goroutine of fasthttp that never ends.
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusConflict)
		fmt.Fprint(w, `{"type":"urn:stela:problem:version-conflict","actual":0}`)
	}))
	defer front.Close()
	log, err := client.New(client.Config{
		Brokers: []string{node.Addresses().Kafka["PLAINTEXT"]}, HTTP: []string{front.Listener.Addr().String()}, WithoutUnseen: true,
	})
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
	producer, err := log.Producer(client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if err := producer.Produce(limited, &client.Record{Topic: definition.Topic, Key: []byte("s"), Value: []byte("lost")}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(limited)
	defer cancel(nil)
	s := newWriter(core, log, client.Offsets{definition.Topic: {1}}, cancel)
	failed := 0
	in := Input{Topic: event.OrderEvents, ID: "i"}
	command := task{input: in, callback: func(_ Result, err error) {
		if errors.Is(err, errLostEvents) {
			failed++
		}
	}}
	s.decide(ctx, "s", []task{command, command})
	if failed != 2 || context.Cause(ctx) != nil {
		t.Errorf("%d of 2 commands failed for the lost event, the service ended with %v", failed, context.Cause(ctx))
	}
}
