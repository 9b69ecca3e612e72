package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/events/tags"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A fixedTopic has one stream whose events all have the same value.
type fixedTopic struct {
	events int
	value  []byte
}

func (fixedTopic) ID() record.TopicID { return record.TopicID{} }

func (fixedTopic) Partitions() int { return 1 }

func (f fixedTopic) Offsets(int32) (start, end record.Offset, err error) {
	return 0, record.Offset(f.events), nil
}

func (f fixedTopic) ForPage() (subscription.Topic, func()) { return f, func() {} }

func (fixedTopic) Prefetch(context.Context, iter.Seq2[int32, record.Offset]) {}

func (f fixedTopic) Scan(_ context.Context, _ int32, from, to record.Offset, visit func(*subscription.Event) bool) error {
	e := subscription.Event{Key: []byte("a")}
	for e.Value, e.Offset = f.value, from; e.Offset < to && visit(&e); {
		e.Offset++
	}
	return nil
}

func (f fixedTopic) Versions(_ int32, _ []byte, from int64, limit int, _ bool) (all []index.StreamVersion, _ error) {
	for v := from; v < int64(f.events) && len(all) < limit; v++ {
		all = append(all, index.StreamVersion{Version: v, Offset: record.Offset(v)})
	}
	return all, nil
}

func (fixedTopic) StreamStart(int32, []byte) (int64, int64, error) { return 0, 0, nil }

func (fixedTopic) IndexesTags() bool { return false }

func (fixedTopic) FindVersions(_ int32, queries []index.VersionQuery) error {
	for _, q := range queries {
		*q.Version = int64(q.Offset)
	}
	return nil
}

func (fixedTopic) SeekTags(int32, func(tags.Seeker) error) error { return errors.ErrUnsupported }

func (fixedTopic) Await(ctx context.Context, _ []subscription.End) { <-ctx.Done() }

func (g *testServer) serveEvents(count, size int) {
	topic := fixedTopic{count, []byte(`"` + strings.Repeat("x", size) + `"`)}
	g.broker.appliedTopic = func(string) (subscription.Topic, error) { return topic, nil }
}

// subscribe requests a subscription and reads nothing. The caller closes the connection.
func (g *testServer) subscribe() net.Conn {
	g.t.Helper()
	conn, err := g.dial(g.t.Context())
	if err == nil {
		_, err = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: node\r\nAccept: text/event-stream\r\n\r\n", streamPath)
	}
	if err != nil {
		g.t.Fatal(err)
	}
	synctest.Wait()
	return conn
}

// receive reads a subscription until it has had all events, and returns how long that took.
func (g *testServer) receive(conn net.Conn, count int) time.Duration {
	g.t.Helper()
	start, lines := time.Now(), bufio.NewScanner(conn)
	lines.Buffer(nil, 4<<20)
	for version := 0; version < count; {
		if !lines.Scan() || time.Since(start) > time.Hour {
			g.t.Fatalf("no version %d: %v", version, lines.Err())
		}
		if strings.HasPrefix(lines.Text(), "data:") {
			if !strings.Contains(lines.Text(), fmt.Sprintf(`"sequence":"%d"`, version)) {
				g.t.Fatalf("want version %d, got %.300s", version, lines.Text())
			}
			version++
		}
	}
	return time.Since(start)
}

func TestSubscribersHaveTheirOwnConnections(t *testing.T) {
	withServer(t, Config{MaxConnections: 2, MaxSubscriptions: 3}, func(g *testServer) {
		g.serveEvents(10_000, 1000)
		defer g.subscribe().Close() // This one stalls.
		g.serveEvents(0, 0)
		for range 2 {
			defer g.subscribe().Close()
		}
		if got := g.request("GET", "/health/live", ""); got.status != 200 {
			t.Errorf("beside subscribers: %+v", got)
		}
		if got := g.request("GET", streamPath, "", "Accept", contentEventStream); got.status != 200 || !strings.Contains(got.body, "too many subscriptions") {
			t.Errorf("above the limit: %+v", got)
		}
		got := g.request("GET", streamPath, "", "Accept", contentEventStream, "User-Agent", "Mozilla/5.0")
		if got.status != 200 || !strings.HasPrefix(got.body, "event: problem\nretry: 1000\ndata: {") || !strings.HasSuffix(got.body, "}\n\n") {
			t.Errorf("a browser above the limit: %+v", got)
		}
		time.Sleep(time.Minute)
		defer g.subscribe().Close()
		if open, rejected := g.parts.subscriptions.open.Value(), g.parts.subscriptions.rejected.Value(); open != 3 || rejected != 2 {
			t.Errorf("after a subscriber was disconnected: %d open, %d rejected", open, rejected)
		}
	})
}

func TestShutdownEndsSubscriptions(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		g.serveEvents(0, 0)
		conn, start := g.subscribe(), time.Now()
		defer conn.Close()
		if err := g.server.Close(); err != nil || time.Since(start) > 0 {
			t.Errorf("close: %v after %s", err, time.Since(start))
		}
		if text, _ := io.ReadAll(conn); !strings.Contains(string(text), "event: problem") || !strings.Contains(string(text), "shutting-down") {
			t.Errorf("got %s", text)
		}
	})
}

func TestStalledSubscribers(t *testing.T) {
	const memory = 1 << 20
	for name, test := range map[string]struct {
		events, size int
		within       time.Duration
	}{
		"small events pass them":     {events: 20_000, size: 500},
		"large events displace them": {events: 30, size: 400 << 10, within: 6 * stallTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, Config{MaxBytesInFlight: memory}, func(g *testServer) {
				for i := range 6 {
					g.serveEvents(test.events, test.size+1+i) // Equal events would share their memory.
					defer g.subscribe().Close()
				}
				g.serveEvents(test.events, test.size)
				shared := g.parts.subscriptions
				if free := shared.memory.Available(); free > memory/2 {
					t.Errorf("the stalled subscribers left %d bytes free", free)
				}
				conn := g.subscribe()
				defer conn.Close()
				if took := g.receive(conn, test.events); took > test.within {
					t.Errorf("the healthy subscriber took %s", took)
				}
				time.Sleep(5 * time.Minute)
				if open, free := shared.open.Value(), shared.memory.Available(); open != 1 || free != memory {
					t.Errorf("after the write timeout: %d open, %d bytes free", open, free)
				}
			})
		})
	}
}

func TestSubscribersKeepToTheirQuota(t *testing.T) {
	quotas := anonymousQuotas(t, map[access.QuotaType]float64{access.ConsumerByteRate: 10_000})
	withServer(t, Config{Quotas: func() *access.Quotas { return quotas }}, func(g *testServer) {
		g.serveEvents(1000, 1000)
		conn := g.subscribe()
		defer conn.Close()
		if took := g.receive(conn, 1000); took < 80*time.Second || took > 150*time.Second {
			t.Errorf("about 1.1 MB at 10 kB/s took %s", took)
		}
	})
}

// A cursor beyond the end, as after a restored backup, must not look like a healthy subscription.
func TestSubscriptionAheadOfTheNode(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		const events = "/v1/topics/t/events"
		g.serveEvents(5, 10)
		cursor := g.request("GET", events, "").header.Get(cursorHeader)
		g.serveEvents(2, 10)
		if got := g.request("GET", events+"?after="+cursor, "", "Accept", contentEventStream); got.status != 200 || !strings.Contains(got.body, "cursor-not-reached") {
			t.Errorf("%d %s", got.status, got.body)
		}
	})
}

func TestShutdownWithAStalledSubscriber(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		g.serveEvents(10_000, 1000)
		defer g.subscribe().Close()
		start := time.Now()
		if err := g.server.Close(); err != nil || time.Since(start) > time.Second {
			t.Errorf("close: %v after %s", err, time.Since(start))
		}
	})
}
