package framework

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// startStore runs only the store of a session, and returns it when it has reached an offset.
func startStore(t *testing.T, log *client.Client, end int64) store {
	t.Helper()
	config := Config{Client: log, State: state.Config{FS: state.MemoryFS(), Dir: "toy"}}
	service := New(toy(), config)
	succeed(t, service.admit(t.Context()))
	s := service.newSession(t.Context(), newCore(t))
	succeed(t, errors.Join(s.store.open(s.ctx), s.shared.open(s.ctx), s.store.prepare(s.ctx)))
	t.Cleanup(func() {
		s.background.close()
		s.shared.producer.Close()
		succeed(t, s.store.close())
	})
	s.spawn(func(ctx context.Context) error { return s.store.fold(ctx, client.Offsets{event.PaymentEvents: {0}}) })
	succeed(t, s.folded.AwaitOffset(s.ctx, event.PaymentEvents, 0, end))
	if folded := s.counts.folded.Load(); folded > end {
		t.Errorf("%d of %d events count as folded", folded, end)
	}
	return s.store
}

// The first store meets a fold that fails halfway, and has to leave its bulk. The second one knows of the drop and stays in it.
func TestLocalStore(t *testing.T) {
	log, ctx := hallLog(t), t.Context()
	succeed(t, log.CreateTopics(ctx, client.Topic{Name: event.PaymentEvents, Partitions: 1}))
	producer, err := log.Producer(client.ProducerConfig{})
	succeed(t, err)
	defer producer.Close()
	var history []*client.Record
	for n := range int64(minBacklog + 1) {
		history = append(history, new(wire(n, strconv.FormatInt(n%5000, 10), "payment.declined", event.Source(event.Payment), `{}`)))
	}
	history[3000].Value = []byte(`{"code":"poison"}`)
	succeed(t, producer.Produce(ctx, history...))
	expect := func(s store, parked int64) (digest string) {
		t.Helper()
		var rebuilt RebuildReport
		report, err := s.parked(ctx, 10)
		succeed(t, errors.Join(err, s.verify(ctx, &rebuilt, nil)))
		if report.Count != parked || rebuilt.State != RebuildVerified || rebuilt.Events != minBacklog+1 {
			t.Errorf("%d events are parked, want %d; the rebuild is %+v", report.Count, parked, rebuilt)
		}
		return rebuilt.DigestLive
	}
	first := startStore(t, log, minBacklog+1)
	succeed(t, first.replay(ctx))
	expect(first, 2)
	if dropped, err := first.drop(ctx, ParkedChoice{All: true}.Matches); dropped != 1 || err != nil {
		t.Fatalf("dropped %d events, error %v", dropped, err)
	}
	if expect(first, 0) != expect(startStore(t, log, minBacklog+1), 0) {
		t.Error("the two stores have different rows")
	}
}
