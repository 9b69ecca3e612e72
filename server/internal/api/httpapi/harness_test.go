package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// etagSuffix ends the entity tags of a testServer.
const etagSuffix = `-ab000000000000000000000000000000"`

// A testServer is a server in virtual time, on a network in memory, with a fake broker.
type testServer struct {
	t      *testing.T
	server *Server
	parts  *parts
	pipes  *network.Pipes
	client *http.Client
	served chan error
	logged *syncBuffer

	broker brokerAPI // set before the first request
}

// A syncBuffer is written by the server and read by the test.
type syncBuffer struct {
	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// withoutBroker returns a server for tests whose requests reach no handler.
func withoutBroker(config Config) *Server {
	config = config.withDefaults()
	return newServer(config, newParts(&config, brokerAPI{}))
}

// withServer runs a test with a server in virtual time. When it returns, the server is closed and all its
// goroutines have ended; otherwise synctest reports a deadlock.
func withServer(t *testing.T, config Config, test func(*testServer)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		g := &testServer{t: t, pipes: network.NewPipes(), served: make(chan error, 1), logged: &syncBuffer{}}
		g.broker = brokerAPI{
			ready: func() error { return nil }, awaitMetadata: func(context.Context) {},
			append: func(context.Context, *eventstore.AppendRequest) (eventstore.AppendResult, error) {
				return eventstore.AppendResult{}, errors.New("unexpected append")
			},
			read: func(context.Context, *eventstore.ReadRequest) (eventstore.Slice, error) {
				return eventstore.Slice{}, errors.New("unexpected read")
			},
		}
		config.Metrics = metrics.NewRegistry()
		config.Logger = slog.New(slog.NewTextHandler(g.logged, nil))
		config = config.withDefaults()
		g.parts = newParts(&config, brokerAPI{
			ready: func() error { return g.broker.ready() }, awaitMetadata: func(context.Context) {},
			append: func(ctx context.Context, request *eventstore.AppendRequest) (eventstore.AppendResult, error) {
				return g.broker.append(ctx, request)
			},
			read: func(ctx context.Context, request *eventstore.ReadRequest) (eventstore.Slice, error) {
				return g.broker.read(ctx, request)
			},
			appliedTopic: func(name string) (subscription.Topic, error) { return g.broker.appliedTopic(name) },
			isUnused:     func(context.Context, string) (bool, error) { return true, nil },
			convert:      func(context.Context, string) error { return fmt.Errorf("it is compacted: %w", meta.ErrPolicyViolation) },
			topicID:      func(string) record.TopicID { return record.TopicID{0xab} },
		})
		g.server = newServer(config, g.parts)
		raw, err := g.pipes.Host("node").Listen("node:9644")
		if err != nil {
			t.Fatal(err)
		}
		g.server.listen(raw)
		go func() { g.served <- g.server.Serve() }()
		transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return g.dial(ctx) }}
		g.client = &http.Client{Transport: transport}
		test(g)
		transport.CloseIdleConnections()
		if err := g.server.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := <-g.served; err != nil {
			t.Errorf("serve: %v", err)
		}
	})
}

func (g *testServer) dial(ctx context.Context) (net.Conn, error) {
	return g.pipes.Host("client").Dial(ctx, "node:9644")
}

// reply is a complete HTTP response.
type reply struct {
	status int
	header http.Header
	body   string
}

// request sends a request; header is a list of names and values.
func (g *testServer) request(method, target, body string, header ...string) reply {
	g.t.Helper()
	request, err := http.NewRequestWithContext(g.t.Context(), method, "http://node"+target, bytes.NewReader([]byte(body)))
	if err != nil {
		g.t.Fatal(err)
	}
	for i := 0; i+1 < len(header); i += 2 {
		request.Header.Add(header[i], header[i+1])
	}
	response, err := g.client.Do(request)
	if err != nil {
		g.t.Fatalf("%s %s: %v", method, target, err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		g.t.Fatalf("%s %s: %v", method, target, err)
	}
	return reply{response.StatusCode, response.Header, string(text)}
}

// exchange sends text and returns everything that the server sends until it closes the connection.
func (g *testServer) exchange(text string) string {
	g.t.Helper()
	conn, err := g.dial(g.t.Context())
	if err != nil {
		g.t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, text); err != nil {
		g.t.Fatal(err)
	}
	if err := conn.SetReadDeadline(time.Now().Add(5 * time.Minute)); err != nil {
		g.t.Fatal(err)
	}
	response, err := io.ReadAll(conn)
	if err != nil && !errors.Is(err, net.ErrClosed) {
		g.t.Logf("read response: %v", err)
	}
	return string(response)
}
