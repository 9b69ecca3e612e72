package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

const (
	streamPath = "/v1/topics/order-events/streams/9827"
	oneEvent   = `[{"specversion":"1.0","id":"e1","type":"order.placed","source":"/services/order","data":{"total":12900}}]`
)

func TestRoutes(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		for _, test := range []struct {
			method, target string
			status         int
			says           string
		}{
			{"GET", "/health/live", 200, `{"status":"live"}`},
			{"HEAD", "/health/live", 200, ""},
			{"GET", "/health/ready", 200, `{"status":"ready"}`},
			{"GET", "/metrics", 200, "stela_http_responses_total"},
			{"GET", "/openapi.yaml", 200, "openapi: 3.1.0"},
			{"POST", "/health/live", 405, "allowed here: GET, HEAD"},
			{"GET", "/", 404, "/openapi.yaml"},
			{"GET", "/health", 404, "no-route"},
			{"GET", "/health/live/", 404, "no-route"},
			{"GET", "/health//live", 404, "no-route"},
			{"GET", "/health/./live", 404, "no-route"},
			{"GET", "/v1/../health/live", 404, "no-route"},
			{"GET", "/health%2Flive", 404, "no-route"},
			{"GET", "/health/liv%65", 200, "live"}, // decoded once
			{"GET", "/health/liv%2565", 404, "no-route"},
			{"GET", "/v1/topics//streams/x", 404, "no-route"},
			{"GET", "/a/b/c/d/e/f/g/h/i/j", 400, "segments"},
			{"PUT", streamPath, 405, "append with POST"},
			{"OPTIONS", streamPath, 405, "allowed here: DELETE, GET, HEAD, POST"},
			{"GET", streamPath + "?form=3", 400, "there are only from, direction"},
			{"GET", streamPath + "?from=3&from=4", 400, "2 times"},
			{"GET", streamPath + "?from=-1", 400, "not a number from 0"},
			{"GET", streamPath + "?from=%zz", 400, "query"},
			{"GET", streamPath + "?limit=10001", 400, "1 to 10000"},
			{"GET", streamPath + "?limit=0", 400, "1 to 10000"},
			{"GET", streamPath + "?direction=up", 400, "forward or backward"},
			{"GET", streamPath + "?until=noon", 400, "is not a time"},
			{"GET", streamPath + "?minVersion=end", 400, "minVersion"},
			{"POST", streamPath + "?x=1", 400, "there are none here"},
		} {
			got := g.request(test.method, test.target, "")
			if got.status != test.status || !strings.Contains(got.body, test.says) {
				t.Errorf("%s %s: %d %s, wanted %d with %q", test.method, test.target, got.status, got.body, test.status, test.says)
			}
			if got.status >= 400 && test.method != "HEAD" && got.header.Get("Content-Type") != contentProblem {
				t.Errorf("%s %s: content type %q", test.method, test.target, got.header.Get("Content-Type"))
			}
			if got.status == 405 && got.header.Get("Allow") == "" {
				t.Errorf("%s %s: no Allow", test.method, test.target)
			}
		}
	})
}

func TestNotReadySaysWhy(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		g.broker.ready = func() error { return errors.New("shard 1 has no leader") }
		got := g.request("GET", "/health/ready", "")
		if got.status != 503 || !strings.Contains(got.body, `"detail":"shard 1 has no leader"`) {
			t.Errorf("%d %s", got.status, got.body)
		}
		if live := g.request("GET", "/health/live", ""); live.status != 200 {
			t.Errorf("live: %d", live.status)
		}
	})
}

func TestUnreadableRequests(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		for name, test := range map[string]struct{ say, wanted string }{
			"garbage":          {"\x00\x01\x02\x03\r\n\r\n", "400"},
			"kafka":            {"\x00\x00\x00\x10\x00\x12\x00\x03\x00\x00\x00\x01\x00\x01a\r\n\r\n", "400"},
			"head too large":   {"GET / HTTP/1.1\r\nHost: n\r\nX: " + strings.Repeat("x", maxHeaderBytes) + "\r\n\r\n", "431"},
			"two lengths":      {"POST " + streamPath + " HTTP/1.1\r\nHost: n\r\nContent-Length: 3\r\nContent-Length: 4\r\n\r\nabcd", "400"},
			"never ends":       {"GET / HTTP/1.1\r\nHost: n\r\n", "408"},
			"broken chunk":     {"POST " + streamPath + " HTTP/1.1\r\nHost: n\r\nContent-Type: " + contentBatch + "\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", "400"},
			"body ends early":  {"POST " + streamPath + " HTTP/1.1\r\nHost: n\r\nContent-Type: " + contentBatch + "\r\nContent-Length: 100\r\n\r\n[", "408"},
			"body is too long": {"POST " + streamPath + " HTTP/1.1\r\nHost: n\r\nContent-Type: " + contentBatch + "\r\nContent-Length: 99999999\r\n\r\n" + strings.Repeat("[", 10_000), "413"},
		} {
			got := g.exchange(test.say)
			if !strings.HasPrefix(got, "HTTP/1.1 "+test.wanted) {
				t.Errorf("%s: %.200q, wanted %s", name, got, test.wanted)
			}
			if !strings.Contains(got, contentProblem) {
				t.Errorf("%s: no problem document: %.300q", name, got)
			}
		}
		if got := g.request("GET", "/health/live", ""); got.status != 200 {
			t.Errorf("another client: %d", got.status)
		}
	})
}

func TestPanicEndsOneRequest(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		g.broker.ready = func() error { panic("BUG: on purpose") }
		if got := g.request("GET", "/health/ready", ""); got.status != 500 || strings.Contains(got.body, "on purpose") {
			t.Errorf("%d %s", got.status, got.body)
		}
		if got := g.request("GET", "/metrics", ""); !strings.Contains(got.body, "stela_http_panics_total 1") {
			t.Error("the panic was not counted")
		}
		if !strings.Contains(g.logged.String(), "BUG: on purpose") {
			t.Error("the panic was not logged")
		}
	})
}

// A client that stops reading or writing loses its connection and does not affect others.
func TestSlowClients(t *testing.T) {
	withServer(t, Config{MaxResponseBytes: 3 << 20, MaxBytesInFlight: 4 << 20}, func(g *testServer) {
		value := []byte(`"` + strings.Repeat("x", 3<<20) + `"`)
		g.broker.read = func(context.Context, *eventstore.ReadRequest) (eventstore.Slice, error) {
			return eventstore.Slice{Events: []broker.StreamEvent{{Value: value}}, LastVersion: 0}, nil
		}
		conn, err := g.dial(g.t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		start := time.Now()
		if _, err := io.WriteString(conn, "GET "+streamPath+" HTTP/1.1\r\nHost: n\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // until the response has filled the buffers of the connection
		if got := g.request("GET", streamPath, ""); got.status != 503 || !strings.Contains(got.body, "overloaded") {
			t.Errorf("memory is taken: %d %.200s", got.status, got.body)
		}
		time.Sleep(g.server.config.WriteTimeout)
		synctest.Wait()
		if got := g.request("GET", streamPath, ""); got.status != 200 {
			t.Errorf("after %s memory is still taken: %d %.200s", time.Since(start), got.status, got.body)
		}
	})
}

func TestCloseEndsWaits(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		g.broker.read = func(ctx context.Context, _ *eventstore.ReadRequest) (eventstore.Slice, error) {
			<-ctx.Done()
			return eventstore.Slice{}, ctx.Err()
		}
		answered := make(chan reply, 1)
		go func() { answered <- g.request("GET", streamPath+"?minVersion=7", "") }()
		synctest.Wait()
		start := time.Now()
		if err := g.server.Close(); err != nil {
			t.Fatal(err)
		}
		if got := <-answered; got.status != 503 {
			t.Errorf("%d %s", got.status, got.body)
		}
		if elapsed := time.Since(start); elapsed > time.Second {
			t.Errorf("close took %s", elapsed)
		}
	})
}

func TestCloseAbortsHangingRequests(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		conn, err := g.dial(g.t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "POST "+streamPath+" HTTP/1.1\r\nHost: n\r\nContent-Type: application/json\r\nContent-Length: 10\r\n\r\n["); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		start := time.Now()
		if err := g.server.Close(); err != nil {
			t.Fatal(err)
		}
		if elapsed := time.Since(start); elapsed > 2*g.server.config.CloseTimeout {
			t.Errorf("close took %s", elapsed)
		}
	})
}

// TestConnectionLimit fills a node with connections. Probes and scrapes get through, and other requests unless all are busy.
func TestConnectionLimit(t *testing.T) {
	const limit = 4
	request := func(target string) string { return "GET " + target + " HTTP/1.1\r\nHost: n\r\n\r\n" }
	waiting := slices.Repeat([]string{request(streamPath + "?minVersion=7")}, limit)
	for name, c := range map[string]struct {
		sent   []string // by each connection
		status string   // of an ordinary request
	}{
		"idle":               {slices.Repeat([]string{request("/nowhere")}, 5*limit), "404"},
		"silent":             {make([]string, 5*limit), "404"},
		"incomplete":         {slices.Repeat([]string{"GET / HT"}, 5*limit), "404"},
		"waiting":            {waiting, "503"},
		"waiting and silent": {append(waiting, make([]string, 5*limit)...), "503"},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, Config{MaxConnections: limit}, func(g *testServer) {
				g.broker.read = func(ctx context.Context, _ *eventstore.ReadRequest) (eventstore.Slice, error) {
					<-ctx.Done()
					return eventstore.Slice{}, ctx.Err()
				}
				for _, text := range c.sent {
					conn, err := g.dial(g.t.Context())
					if err != nil {
						g.t.Fatal(err)
					}
					defer conn.Close()
					_, _ = io.WriteString(conn, text)
					synctest.Wait()
				}
				start := time.Now()
				for path, status := range map[string]string{
					"/health/live": "200", "/health/ready": "200", "/metrics": "200", "/nowhere": c.status,
				} {
					got := g.exchange("GET " + path + " HTTP/1.1\r\nHost: n\r\nConnection: close\r\n\r\n")
					if !strings.HasPrefix(got, "HTTP/1.1 "+status) || time.Since(start) > time.Second {
						g.t.Errorf("%s after %s: %.40q, want %s", path, time.Since(start), got, status)
					}
				}
			})
		})
	}
}

func TestKeepAlive(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		got := g.exchange(strings.Repeat("GET /health/live HTTP/1.1\r\nHost: n\r\n\r\n", 3) + "GET /health/live HTTP/1.1\r\nHost: n\r\nConnection: close\r\n\r\n")
		if n := strings.Count(got, `{"status":"live"}`); n != 4 {
			t.Errorf("%d responses: %s", n, got)
		}
	})
}

func TestMetricsCountRequests(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		g.broker.append = func(context.Context, *eventstore.AppendRequest) (eventstore.AppendResult, error) {
			return eventstore.AppendResult{}, fmt.Errorf("shard 1: %w", apierr.ErrNotLeader)
		}
		g.request("POST", streamPath, oneEvent, "Content-Type", contentBatch)
		g.request("GET", "/nowhere", "")
		got := g.request("GET", "/metrics", "").body
		for _, line := range []string{
			`stela_http_responses_total{route="stream_append",status="5xx"} 1`,
			`stela_http_request_latency_seconds_count{route="stream_append"} 1`,
			`stela_http_unrouted_requests_total 1`,
		} {
			if !strings.Contains(got, line+"\n") {
				t.Errorf("no %s", line)
			}
		}
	})
}

func TestHTTPVersionsAndHead(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		g.broker.read = func(_ context.Context, request *eventstore.ReadRequest) (eventstore.Slice, error) {
			if string(request.Key) == "none" {
				return eventstore.Slice{LastVersion: -1}, nil
			}
			return eventstore.Slice{Events: []broker.StreamEvent{{Version: 0, Value: []byte("1")}}, LastVersion: 4}, nil
		}
		got := g.request(http.MethodHead, streamPath, "")
		if got.status != 200 || got.header.Get("Stream-Version") != "4" || got.header.Get("Etag") != `"4`+etagSuffix || got.body != "" {
			t.Errorf("head: %+v", got)
		}
		if got := g.request(http.MethodHead, "/v1/topics/order-events/streams/none", ""); got.status != 404 || got.body != "" {
			t.Errorf("head of nothing: %+v", got)
		}
		if got := g.exchange("GET " + streamPath + " HTTP/1.0\r\n\r\n"); !strings.Contains(got, `"data":1`) {
			t.Errorf("http/1.0: %s", got)
		}
	})
}
