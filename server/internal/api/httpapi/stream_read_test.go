package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// fakeStream returns a function that reads a stream of n events in pages, like the broker.
func fakeStream(n int64, page int, valueBytes int) func(context.Context, *eventstore.ReadRequest) (eventstore.Slice, error) {
	return func(_ context.Context, r *eventstore.ReadRequest) (eventstore.Slice, error) {
		slice := eventstore.Slice{LastVersion: n - 1}
		version, step := r.From, int64(1)
		if r.Backward {
			step = -1
			if version < 0 || version >= n {
				version = n - 1
			}
		}
		for ; version >= 0 && version < n && len(slice.Events) < min(r.Limit, page); version += step {
			slice.Events = append(slice.Events, broker.StreamEvent{
				Version: version, Offset: 10, Value: []byte(`"` + strings.Repeat("x", valueBytes) + `"`),
			})
		}
		return slice, nil
	}
}

func versions(t *testing.T, body string) []int64 {
	t.Helper()
	var events []struct {
		Sequence string `json:"sequence"`
	}
	if err := json.Unmarshal([]byte(body), &events); err != nil {
		t.Fatalf("%v in %.200s", err, body)
	}
	list := make([]int64, 0, len(events))
	for _, event := range events {
		version, err := strconv.ParseInt(event.Sequence, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, version)
	}
	return list
}

func TestRead(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		for _, test := range []struct {
			query       string
			stream      int64
			first, last int64
			count       int
		}{
			{"", 1000, 0, 99, 100},
			{"?limit=1000", 1000, 0, 999, 1000},
			{"?limit=10000", 1000, 0, 999, 1000},
			{"?from=998", 1000, 998, 999, 2},
			{"?from=1000", 1000, 0, 0, 0},
			{"?from=end", 1000, 0, 0, 0},
			{"?from=0&limit=1", 1000, 0, 0, 1},
			{"?direction=backward", 1000, 999, 900, 100},
			{"?direction=backward&from=end&limit=3", 1000, 999, 997, 3},
			{"?direction=backward&from=5&limit=10", 1000, 5, 0, 6},
			{"?direction=backward&limit=777", 1000, 999, 223, 777},
			{"?from=300&limit=512", 1000, 300, 811, 512},
		} {
			for _, page := range []int{1, 7, 256, 10000} {
				g.broker.read = fakeStream(test.stream, page, 1)
				got := g.request("GET", streamPath+test.query, "")
				list := versions(t, got.body)
				if got.status != 200 || len(list) != test.count || got.header.Get("Stream-Version") != fmt.Sprint(test.stream-1) {
					t.Errorf("%s by %d: %d, %d events, version %s", test.query, page, got.status, len(list), got.header.Get("Stream-Version"))
				} else if test.count > 0 && (list[0] != test.first || list[len(list)-1] != test.last) {
					t.Errorf("%s by %d: from %d to %d", test.query, page, list[0], list[len(list)-1])
				}
				remain := test.count > 0 && test.last != 999 && (test.last > 0 || !strings.Contains(test.query, "backward"))
				if link := got.header.Get("Link"); strings.HasSuffix(link, ">; rel=next") != remain || !remain && link != "" {
					t.Errorf("%s by %d: link %s", test.query, page, link)
				}
			}
		}
		g.broker.read = fakeStream(0, 10, 1)
		if got := g.request("GET", streamPath, ""); got.status != 404 || !strings.Contains(got.body, "no-stream") {
			t.Errorf("empty stream: %d %s", got.status, got.body)
		}
		if got := g.request("GET", streamPath+"?minVersion=0", "", "Accept", "text/event-stream"); got.status != 406 || !strings.Contains(got.body, "minVersion") {
			t.Errorf("event stream: %d %s", got.status, got.body)
		}
	})
}

// A response that would be too large ends early and links to the rest.
func TestReadLargeStream(t *testing.T) {
	for _, direction := range []string{"forward", "backward"} {
		withServer(t, Config{MaxResponseBytes: 10_000}, func(g *testServer) {
			g.broker.read = fakeStream(100, 1000, 1000)
			var all []int64
			target, requests := streamPath+"?limit=90&direction="+direction, 0
			for target != "" {
				got := g.request("GET", target, "")
				if requests++; got.status != 200 || len(got.body) > 13_000 {
					t.Fatalf("%d with %d bytes", got.status, len(got.body))
				}
				all = append(all, versions(t, got.body)...)
				link := got.header.Get("Link")
				target = ""
				if strings.Contains(link, `rel="next"`) { // as released Go clients do, which have to stop at the limit
					target = link[1:strings.Index(link, ">")]
					if _, err := url.Parse(target); err != nil {
						t.Fatal(err)
					}
				}
			}
			if len(all) != 90 || requests < 9 {
				t.Errorf("%d events in %d requests", len(all), requests)
			}
			for i, version := range all {
				want := int64(i)
				if direction == "backward" {
					want = int64(99 - i)
				}
				if version != want {
					t.Fatalf("event %d has version %d, wanted %d", i, version, want)
				}
			}
		})
	}
}

func TestReadWaitsForVersion(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		g.broker.read = func(ctx context.Context, r *eventstore.ReadRequest) (eventstore.Slice, error) {
			if r.MinVersion != 7 {
				t.Errorf("asked for version %d", r.MinVersion)
			}
			<-ctx.Done()
			return eventstore.Slice{}, ctx.Err()
		}
		start := time.Now()
		got := g.request("GET", streamPath+"?minVersion=7", "")
		if got.status != 503 || !strings.Contains(got.body, "version-not-reached") || got.header.Get("Retry-After") == "" {
			t.Errorf("%d %s", got.status, got.body)
		}
		if elapsed := time.Since(start); elapsed != g.server.config.RequestTimeout {
			t.Errorf("it took %s", elapsed)
		}
	})
}

// 504 means that an append may have been committed, so reads never return it.
func TestReadOutOfTime(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		g.broker.read = func(context.Context, *eventstore.ReadRequest) (eventstore.Slice, error) {
			return eventstore.Slice{}, fmt.Errorf("looking: %w", apierr.ErrTimedOut)
		}
		if got := g.request("GET", streamPath, ""); got.status != 503 || !strings.Contains(got.body, "no-leader") {
			t.Errorf("%d %s", got.status, got.body)
		}
		if got := g.request("GET", streamPath+"?minVersion=7", ""); got.status != 503 || !strings.Contains(got.body, "version-not-reached") {
			t.Errorf("%d %s", got.status, got.body)
		}
	})
}

func TestReadUntil(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		var got eventstore.ReadRequest
		g.broker.read = func(_ context.Context, r *eventstore.ReadRequest) (eventstore.Slice, error) {
			got = *r
			return eventstore.Slice{LastVersion: 3}, nil
		}
		g.request("GET", "/v1/topics/t/streams/k%00%ff?until=2026-11-22T10%3A00%3A00.5%2B01%3A00", "")
		if !got.Until.Equal(time.Date(2026, 11, 22, 9, 0, 0, 5e8, time.UTC)) || string(got.Key) != "k\x00\xff" {
			t.Errorf("%+v", got)
		}
	})
}

// Readers that wait for a version hold no memory that appends or other reads need, however many there are.
func TestWaitingReadersReserveNoMemory(t *testing.T) {
	withServer(t, Config{MaxResponseBytes: 4 << 20, MaxBytesInFlight: 64 << 20}, func(g *testServer) {
		reached := make(chan struct{})
		g.broker.read = func(ctx context.Context, r *eventstore.ReadRequest) (eventstore.Slice, error) {
			if r.MinVersion < 0 {
				return fakeStream(8, 10, 1)(ctx, r)
			}
			select {
			case <-reached:
				return fakeStream(8, 10, 1)(ctx, r)
			case <-ctx.Done():
				return eventstore.Slice{}, ctx.Err()
			}
		}
		g.broker.append = func(context.Context, *eventstore.AppendRequest) (eventstore.AppendResult, error) {
			return eventstore.AppendResult{}, nil
		}
		responses := make(chan reply, 20)
		for range cap(responses) {
			go func() { responses <- g.request("GET", streamPath+"?minVersion=7&from=7", "") }()
		}
		synctest.Wait()
		if free := g.parts.memory.Available(); free != int64(g.server.config.MaxBytesInFlight) {
			t.Errorf("%d bytes are left for responses", free)
		}
		start := time.Now()
		if got := g.request("POST", streamPath, oneEvent, "Content-Type", contentBatch); got.status != 201 || time.Since(start) > time.Second {
			t.Errorf("append: %d after %s: %s", got.status, time.Since(start), got.body)
		}
		if got := g.request("GET", streamPath, ""); got.status != 200 || time.Since(start) > time.Second {
			t.Errorf("read: %d after %s: %s", got.status, time.Since(start), got.body)
		}
		close(reached)
		for range cap(responses) {
			if got := <-responses; got.status != 200 || len(versions(t, got.body)) != 1 {
				t.Errorf("a reader that waited: %d %s", got.status, got.body)
			}
		}
	})
}

// Memory for responses that clients do not read is separate from the memory for requests.
func TestSlowReadersDoNotStopAppends(t *testing.T) {
	withServer(t, Config{MaxResponseBytes: 3 << 20, MaxBytesInFlight: 4 << 20}, func(g *testServer) {
		g.broker.read = fakeStream(1, 1, 3<<20)
		g.broker.append = func(context.Context, *eventstore.AppendRequest) (eventstore.AppendResult, error) {
			return eventstore.AppendResult{}, nil
		}
		conn, err := g.dial(g.t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "GET "+streamPath+" HTTP/1.1\r\nHost: n\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // until the response has filled the buffers of the connection
		body := "[" + strings.Repeat(" ", 2<<20) + oneEvent[1:]
		if got := g.request("POST", streamPath, body, "Content-Type", contentBatch); got.status != 201 {
			t.Errorf("%d %s", got.status, got.body)
		}
	})
}
