package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestBatchingStartsAboveLimit checks what is sent while no response arrives.
func TestBatchingStartsAboveLimit(t *testing.T) {
	w := &nodeBatcher{}
	enqueue := func(bytes int) int {
		w.queue = append(w.queue, &pendingAppend{batch: make([]byte, bytes)})
		return len(w.nextBatch())
	}
	for i := range maxUnbatchedAppends {
		if sent := enqueue(1); sent != 1 {
			t.Fatalf("append %d: %d sent", i, sent)
		}
	}
	for range 3 {
		if sent := enqueue(maxKafkaAppendBytes / 2); sent != 0 {
			t.Fatalf("%d sent with %d in flight", sent, maxUnbatchedAppends)
		}
	}
	w.inFlight -= maxUnbatchedAppends // all got a response
	if sent := len(w.nextBatch()); sent != 2 {
		t.Errorf("%d appends in one request, want as many as fit", sent)
	}
	if sent := len(w.nextBatch()); sent != 1 || w.inFlight != 3 || len(w.queue) != 0 {
		t.Errorf("%d more, %d in flight, %d queued", sent, w.inFlight, len(w.queue))
	}
}

// TestAnsweredAppendersJoinNextBatch has some callers append again while others wait for their result.
func TestAnsweredAppendersJoinNextBatch(t *testing.T) {
	const timeout = time.Second
	for _, test := range []struct {
		readsUnseen bool
		again       int
		wait        time.Duration
	}{
		{true, maxUnbatchedAppends + 2, 0},
		{true, maxUnbatchedAppends + 1, timeout},
		{true, 0, timeout},
		{false, maxUnbatchedAppends + 3, 0},
		{false, maxUnbatchedAppends + 2, timeout},
	} {
		bubble.Test(t, func(t *testing.T) {
			w := &nodeBatcher{readsAfterConflict: test.readsUnseen, lingerDone: make(chan struct{}, 1), inFlight: maxUnbatchedAppends + 3, queue: []*pendingAppend{{}}}
			places := make([]appendResult, maxUnbatchedAppends+3)
			places[maxUnbatchedAppends+2].outcome = outcomeConflict
			for i := range maxUnbatchedAppends + 2 {
				places[i].outcome = outcomeStored
			}
			for range 2 { // the first round must not end the second one early
				if !w.startLinger(places) {
					t.Error("linger expects no appends")
				}
				for range test.again {
					w.enqueue(&pendingAppend{})
				}
				start := time.Now()
				w.linger(timeout)
				if waited := time.Since(start); waited != test.wait {
					t.Errorf("%d of %d append again, unseen events are read: %t: waited for %s, want %s", test.again, maxUnbatchedAppends+3, test.readsUnseen, waited, test.wait)
				}
			}
		})
	}
}

// TestLingerEndsWhenNoMoreAppends has cases in which waiting for more appends is of no use.
func TestLingerEndsWhenNoMoreAppends(t *testing.T) {
	full := &nodeBatcher{queue: []*pendingAppend{{batch: make([]byte, maxKafkaAppendBytes)}}}
	if full.startLinger([]appendResult{{outcome: outcomeStored}}) {
		t.Error("lingers although the next request is full")
	}
	if (&nodeBatcher{readsAfterConflict: true}).startLinger([]appendResult{{outcome: outcomeUnknown}, {outcome: outcomeConflict}}) {
		t.Error("lingers for callers that read first or use HTTP")
	}
}

// TestClosedAppenderStaysClosed closes a client while an append is in flight, which fails afterwards.
func TestClosedAppenderStaysClosed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, err := New(Config{Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no such host") }})
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		c.kafkaAppender.invalidate("t", true)
		time.Sleep(2 * kafkaAppendBackoff)
		c.kafkaAppender.topicLeaders(t.Context(), "t")
		if c.kafkaAppender.kafka != nil {
			t.Error("a closed client has opened connections")
			c.Close()
		}
	})
}

// TestCanceledAppendIsNotSent ends an append's context while it is queued.
func TestCanceledAppendIsNotSent(t *testing.T) {
	w := &nodeBatcher{inFlight: maxUnbatchedAppends}
	d := &kafkaAppender{batchers: map[int32]*nodeBatcher{1: w}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if got := d.appendOnNode(ctx, 1, &pendingAppend{result: make(chan appendResult, 1)}); got.outcome != outcomeNotStored || len(w.queue) != 0 {
		t.Errorf("%+v, and %d appends are still queued", got, len(w.queue))
	}
}

// TestQueuedAppendsFailWithHangingNode has more appends than are sent at once.
func TestQueuedAppendsFailWithHangingNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, err := New(Config{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		kafka, err := c.kafka(kgo.RequestRetries(0))
		if err != nil {
			t.Fatal(err)
		}
		d := c.kafkaAppender
		d.kafka, d.leaders, d.batchers = kafka, map[string]*topicLeaders{}, map[int32]*nodeBatcher{}
		var callers sync.WaitGroup
		for range 3 * maxUnbatchedAppends {
			callers.Go(func() {
				start := time.Now()
				d.appendOnNode(t.Context(), 1, &pendingAppend{topic: "t", result: make(chan appendResult, 1)})
				if waited := time.Since(start); waited > kafkaAppendTimeout {
					t.Errorf("waited for %s", waited)
				}
			})
		}
		callers.Wait()
	})
}
