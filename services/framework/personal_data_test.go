package framework_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/tests/testcluster"
)

// A producer outside the framework writes plaintext, which the service must not copy anywhere.
func TestPersonalInputsInPlaintext(t *testing.T) {
	type lead struct {
		Mail personal.Value[string] `personal:"stream"`
	}
	var repaired atomic.Bool
	c := framework.NewEntity[lead]("leads")
	framework.Event(c, "noted", func(s *lead, e lead) { *s = e })
	framework.Command(c, "note", func(d *framework.Decider, _, e lead) error { return d.Append(e) })
	framework.On(c, "forms", "sent", nil, func(d *framework.Decider, _, e lead) error {
		if d.Stream() == "refused" {
			return framework.Refuse(fmt.Sprint(e))
		}
		if !repaired.Load() {
			return fmt.Errorf("cannot handle %v", e)
		}
		return d.Append(e)
	})
	c.StartAt("forms", "sent", time.Time{})
	log, ctx := connect(t, startLog(t)), t.Context()
	succeed(t, log.CreateTopics(ctx, client.Topic{Name: "forms", Partitions: 3, Configs: map[string]string{"eventstore.enable": "true"}}))
	for _, key := range []string{"refused", "ada"} {
		_, err := log.Stream("forms", key).Append(ctx, client.ExpectNone, client.Event{ID: "1", Type: "sent", Source: "/form", Data: []byte(`{"Mail":"secret@"}`)})
		succeed(t, err)
	}
	_, err := log.Stream("forms", "ada").Append(ctx, client.ExpectAny, client.Event{ID: "2", Type: "undeclared", Source: "/form", Data: []byte(`{"Mail":"secret@"}`)})
	succeed(t, err)
	var kept testcluster.Output
	config := framework.Config{
		Client: log, Topics: c.Topics(), Address: "127.0.0.1:0", State: state.Config{FS: vfs.NewMem(), Dir: "state"},
		Logger: slog.New(slog.NewTextHandler(&kept, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
	service, stop := runDefinition(t, c.Definition(), config)
	tooLarge, err := c.NewCommand("note", "bob", "", []byte(`{"Mail":"secret@`+strings.Repeat("x", 2<<20)+`"}`))
	succeed(t, err)
	_, err = service.Command(ctx, tooLarge)
	if rejection, ok := errors.AsType[*client.StatusError](err); !ok || rejection.Status != http.StatusRequestEntityTooLarge {
		t.Fatalf("got %v", err)
	}
	testcluster.Eventually(t, "the inputs are rejected and parked", func(ctx context.Context) error {
		if status := service.Status(ctx); status.Aside != 2 || status.Parked < 1 || status.LagEvents != 0 {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
	succeed(t, service.Read(func(tx *state.Tx) error {
		rejected, _ := tx.Rejected(10)
		fmt.Fprintln(&kept, rejected)
		for stream := range tx.ParkedStreams(state.ParkedInputs) {
			for p := range tx.Parked(state.ParkedInputs, stream) {
				fmt.Fprintln(&kept, p.Reason, string(p.Value))
			}
		}
		return nil
	}))
	stop()
	if strings.Contains(kept.String(), "secret@") {
		t.Error(kept.String())
	}

	repaired.Store(true)
	service, _ = runDefinition(t, c.Definition(), config)
	var got lead
	limited, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	succeed(t, service.Await(limited, func(tx *state.Tx) (found bool, _ error) {
		got, found = c.Get(tx, "ada")
		return found, nil
	}))
	if _, err := got.Mail.Get(); !errors.Is(err, personal.ErrEncrypted) {
		t.Errorf("the state is not encrypted: %v", err)
	}
	succeed(t, service.Keys().Open(ctx, &got))
	if mail, err := got.Mail.Get(); mail != "secret@" {
		t.Errorf("got %q, %v", mail, err)
	}
	for _, body := range []string{`{"Mail":{"$forgotten":true}}`, `{"Mail":{"$personal":{}}}`, `{"Mail":{"$personal":{},"$forgotten":true}}`} {
		if _, err := c.NewCommand("note", "eve", "", []byte(body)); err == nil {
			t.Errorf("a command takes %s", body)
		}
	}

	admin, err := kadm.NewOptClient(kgo.SeedBrokers(log.Brokers()...))
	succeed(t, err)
	defer admin.Close()
	_, err = admin.DeleteTopic(ctx, personal.DefaultTopic)
	succeed(t, err)
	testcluster.Eventually(t, "a command names the missing key topic", func(ctx context.Context) error {
		note, err := c.NewCommand("note", "eve", "", []byte(`{"Mail":"secret@"}`))
		succeed(t, err)
		ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		if _, err = service.Command(ctx, note); !errors.Is(err, personal.ErrUnavailable) || !strings.Contains(err.Error(), personal.DefaultTopic) {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
}
