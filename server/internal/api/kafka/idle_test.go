package kafka

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// crowd is a server without a broker, and many clients on a network in memory.
type crowd struct {
	t       *testing.T
	server  *Server
	pipes   *network.Pipes
	client  *tls.Config // nil: without TLS
	clients []net.Conn
	stop    func() // is called at the end of the test
}

func newCrowd(t *testing.T, secure bool, limits Limits) *crowd {
	t.Helper()
	c := &crowd{t: t, pipes: network.NewPipes()}
	host := c.pipes.Host("node")
	if secure {
		folder := t.TempDir()
		if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"node"}}}); err != nil {
			t.Fatal(err)
		}
		own, err := certs.OpenNode(folder, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		other, err := certs.OpenClient(folder)
		if err != nil {
			t.Fatal(err)
		}
		c.client = other.Client()
		c.client.ServerName = "node"
		listen := host.Listen
		host.Listen = func(address string) (net.Listener, error) {
			listener, err := listen(address)
			return network.ListenTLS(listener, own.Server(tls.NoClientCert), false), err
		}
	}
	bound, err := Listen(host, []Listener{{Name: "PLAINTEXT", Bind: "node:9092"}})
	if err != nil {
		t.Fatal(err)
	}
	c.server, err = NewServer(Config{
		Listeners: bound, Pool: frame.NewPool(1 << 20), Limits: limits, Metrics: metrics.NewKafka(metrics.NewRegistry()), Quotas: noQuotas,
	})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- c.server.Serve() }()
	c.stop = sync.OnceFunc(func() {
		if err := c.server.Close(); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
		for _, conn := range c.clients {
			_ = conn.Close()
		}
	})
	t.Cleanup(c.stop)
	return c
}

// connect makes a connection and lets talk use it, encrypted if the server wants that. What the client has in memory for TLS is dropped.
func (c *crowd) connect(talk func(net.Conn)) {
	c.t.Helper()
	raw, err := c.pipes.Host("client").Dial(c.t.Context(), "node:9092")
	if err != nil {
		c.t.Fatal(err)
	}
	c.clients = append(c.clients, raw)
	if c.client != nil && talk != nil {
		raw = tls.Client(raw, c.client)
	}
	if talk != nil {
		talk(raw)
	}
}

// perConnection returns how many bytes each of n connections takes, on the heap and in stacks.
func (c *crowd) perConnection(n int, talk func(net.Conn)) int {
	c.t.Helper()
	c.connect(talk) // what the first one needs for all
	before := memoryInUse()
	for range n {
		c.connect(talk)
	}
	return (memoryInUse() - before) / n
}

func memoryInUse() int {
	var stats runtime.MemStats
	for range 3 { // pools are emptied by the second one, stacks shrink during each
		runtime.GC()
	}
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc + stats.StackInuse)
}

func (c *crowd) ask(conn net.Conn) {
	send(c.t, conn, keyAPIVersions, 0, 5, nil)
	receive(c.t, conn)
}

// TestIdleConnections: connections cost little, whatever their clients have said before.
func TestIdleConnections(t *testing.T) {
	const longText = 10_000
	long := append([]byte{longText >> 8, longText & 0xff}, make([]byte, longText)...)
	for _, test := range []struct {
		name   string
		secure bool
		count  int
		talk   func(*crowd, net.Conn)
		most   int // bytes a connection, with the client's side of the network in memory
	}{
		{"silent", false, 9_900, nil, 16 << 10},
		{"after a request", false, 5_000, (*crowd).ask, 16 << 10},
		{"after a long text", false, 500, func(c *crowd, conn net.Conn) { c.produce(conn, long) }, 24 << 10},
		{"after a long topic name", false, 500, func(c *crowd, conn net.Conn) { c.produceTo(conn, long) }, 24 << 10},
		{"silent with TLS", true, 5_000, nil, 24 << 10},
		{"after a request with TLS", true, 500, (*crowd).ask, 32 << 10},
		{"after a long text with TLS", true, 500, func(c *crowd, conn net.Conn) { c.produce(conn, long) }, 56 << 10},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newCrowd(t, test.secure, Limits{FirstRequest: time.Hour})
			talk := func(conn net.Conn) { test.talk(c, conn) }
			if test.talk == nil {
				talk = nil
			}
			bytes := c.perConnection(test.count, talk)
			t.Logf("%d bytes a connection", bytes)
			// With the race detector, the same code needs larger stacks than it does in the product.
			if info, _ := debug.ReadBuildInfo(); slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
				t.Log("NOT TESTED with the race detector: the memory that connections take")
			} else if bytes > test.most {
				t.Errorf("%d bytes a connection, wanted at most %d", bytes, test.most)
			}
			if open := c.server.metrics.Connections.Value(); open != int64(test.count+1) {
				t.Errorf("%d connections are open", open)
			}
			ask := c.clients[0] // the first one still works, beside all others
			if !test.secure {
				c.ask(ask)
			}
		})
	}
}

// produce sends a Produce request without records, whose first text is the transactional id.
func (c *crowd) produce(conn net.Conn, text []byte) {
	send(c.t, conn, keyProduce, 7, 1, append(slices.Clone(text), emptyProduce()[2:]...))
	receive(c.t, conn)
}

// produceTo sends a Produce request without batches for a topic.
func (c *crowd) produceTo(conn net.Conn, name []byte) {
	request := append(emptyProduce()[:8:8], 0, 0, 0, 1) // no transactional id, acks, timeout, one topic
	send(c.t, conn, keyProduce, 7, 1, append(append(request, name...), 0, 0, 0, 0))
	receive(c.t, conn)
}

// TestSilentTLSConnections: they count against the limits, and end when the first request should have come.
func TestSilentTLSConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCrowd(t, true, Limits{Connections: 3})
		start := time.Now()
		var ended [5]time.Duration
		var all sync.WaitGroup
		for i := range ended {
			c.connect(nil)
			if i == 1 { // this one begins a handshake and goes on with it byte by byte
				if _, err := c.clients[i].Write([]byte{22, 3, 1, 2, 0}); err != nil {
					t.Fatal(err)
				}
			}
			all.Go(func() {
				_, _ = io.Copy(io.Discard, c.clients[i])
				ended[i] = time.Since(start)
			})
			synctest.Wait()
		}
		for range 5 {
			time.Sleep(time.Second)
			if _, err := c.clients[1].Write([]byte{1}); err != nil {
				t.Fatal(err)
			}
		}
		all.Wait()
		first := c.server.limits.FirstRequest
		if want := [5]time.Duration{first, first, first}; ended != want {
			t.Errorf("ended after %v, wanted %v", ended, want)
		}
		if failed := c.server.metrics.FailedHandshakes.Value(); failed != 0 {
			t.Errorf("%d failed handshakes of clients that did not finish one", failed)
		}
		c.stop()
	})
}

// TestFailedHandshakes: the log says once what to do.
func TestFailedHandshakes(t *testing.T) {
	c := newCrowd(t, true, Limits{})
	logged := &lines{}
	c.server.clientLog.logger = slog.New(slog.NewTextHandler(logged, nil))
	for _, test := range []struct {
		talk func(net.Conn)
		hint string
	}{
		{func(conn net.Conn) { send(t, conn, keyAPIVersions, 0, 5, nil) }, "security.protocol"},
		{func(conn net.Conn) {
			if err := tls.Client(conn, &tls.Config{ServerName: "node", MinVersion: tls.VersionTLS13}).Handshake(); err == nil {
				t.Error("a certificate of an unknown authority was accepted")
			}
		}, "ca.pem"},
	} {
		c.connect(nil)
		conn := c.clients[len(c.clients)-1]
		test.talk(conn)
		_, _ = io.Copy(io.Discard, conn) // until the server closes it
		if !strings.Contains(logged.String(), test.hint) {
			t.Errorf("the log does not mention %s: %s", test.hint, logged)
		}
	}
	if failed := c.server.metrics.FailedHandshakes.Value(); failed != 2 {
		t.Errorf("%d failed handshakes", failed)
	}
}
