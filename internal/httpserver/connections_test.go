package httpserver

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// failingListener fails with each of errs before it accepts a connection.
type failingListener struct {
	net.Listener
	errs []error
}

func (l *failingListener) Accept() (net.Conn, error) {
	if len(l.errs) > 0 {
		err := l.errs[0]
		l.errs = l.errs[1:]
		return nil, err
	}
	return l.Listener.Accept()
}

// Being out of file descriptors for a while must not end the server for good.
func TestAcceptRetries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		listener, err := pipes.Host("server").Listen("server:80")
		if err != nil {
			t.Fatal(err)
		}
		s := New(config())
		s.Handle(Route{Method: "GET", Path: "/", Handler: text("served")})
		s.Listen(&failingListener{Listener: listener, errs: []error{syscall.EMFILE, &net.OpError{Op: "accept", Err: syscall.ENFILE}, syscall.ECONNABORTED}})
		served := make(chan error, 1)
		start := time.Now()
		go func() { served <- s.Serve() }()
		if status, _, body := get(t, pipes, "GET", "/"); status != "200" || body != "served" {
			t.Errorf("%s %s", status, body)
		}
		if took := time.Since(start); took != (5+10+20)*time.Millisecond {
			t.Errorf("accepted after %s", took)
		}
		if _, err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
}

func TestServeEndsWithABrokenListener(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		listener, err := network.NewPipes().Host("server").Listen("server:80")
		if err != nil {
			t.Fatal(err)
		}
		broken := errors.New("the listener broke")
		s := New(config())
		s.Listen(&failingListener{Listener: listener, errs: []error{broken}})
		if err := s.Serve(); !errors.Is(err, broken) {
			t.Errorf("%v", err)
		}
		if _, err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// remoteListener accepts connections as if they came from another host.
type remoteListener struct {
	net.Listener
	host atomic.Pointer[net.IP]
}

func (l *remoteListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return &remoteConn{Conn: conn, host: *l.host.Load()}, err
}

type remoteConn struct {
	net.Conn
	host net.IP
}

func (c *remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: c.host, Port: 1} }

func TestConnectionLimits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		raw, err := pipes.Host("server").Listen("server:80")
		if err != nil {
			t.Fatal(err)
		}
		c := config()
		c.MaxConnections, c.MaxConnectionsPerIP = 4, 2
		c.Metrics = Metrics{ConnectionsOpened: &metrics.Counter{}, ConnectionsClosed: &metrics.Counter{}, ConnectionsRejected: &metrics.Counter{}}
		s := New(c)
		s.Handle(Route{Method: "GET", Path: "/", Handler: text("served")})
		s.Handle(Route{Method: "GET", Path: "/probe", Handler: text("served"), Probe: true})
		s.Handle(Route{Method: "GET", Path: "/waits", Handler: func(r *Request) error {
			<-r.Context.Done()
			return nil
		}})
		listener := &remoteListener{Listener: raw}
		s.Listen(listener)
		served := make(chan error, 1)
		go func() { served <- s.Serve() }()
		steps := []struct {
			host         byte
			path, status string // A request that waits has no status.
			closes       []int  // the connections that end in this step
		}{
			{2, "/", "200", nil},
			{1, "/", "200", nil},
			{1, "/waits", "", nil},
			{1, "/waits", "", []int{1}}, // At its own limit, an address displaces only its own connections.
			{1, "/", "429", []int{4}},
			{1, "/probe", "200", []int{5}},
			{3, "/", "200", nil},
			{4, "/waits", "", []int{0}}, // The connection that has been idle longest gives way.
			{4, "/waits", "", []int{6}},
			{5, "/", "503", []int{9}},
			{5, "/probe", "200", []int{10}},
		}
		var (
			mu       sync.Mutex // guards closed and received
			closed   []int
			received = make([]string, len(steps))
		)
		for i, step := range steps {
			listener.host.Store(new(net.IPv4(192, 0, 2, step.host)))
			conn := dial(t, pipes)
			defer conn.Close()
			_, _ = io.WriteString(conn, "GET "+step.path+" HTTP/1.1\r\nHost: x\r\n\r\n")
			go func() {
				buffer := make([]byte, 4096)
				for err := error(nil); err == nil; {
					var n int
					n, err = conn.Read(buffer)
					mu.Lock()
					received[i] += string(buffer[:n])
					if err != nil {
						closed = append(closed, i)
					}
					mu.Unlock()
				}
			}()
			synctest.Wait()
			mu.Lock()
			got := strings.TrimPrefix(received[i], "HTTP/1.1 ")
			if got[:min(3, len(got))] != step.status || !slices.Equal(closed, step.closes) {
				t.Errorf("connection %d got %q, and %v were closed", i, got, closed)
			}
			if step.status > "200" && (!strings.Contains(got, "\r\nRetry-After: 1\r\n") || !strings.Contains(got, "too many connections")) {
				t.Errorf("connection %d: %q", i, got)
			}
			closed = nil
			mu.Unlock()
		}
		if _, err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
		m := c.Metrics
		if m.ConnectionsOpened.Value() != 11 || m.ConnectionsClosed.Value() != 11 || m.ConnectionsRejected.Value() != 2 {
			t.Errorf("%d opened, %d closed, %d rejected", m.ConnectionsOpened.Value(), m.ConnectionsClosed.Value(), m.ConnectionsRejected.Value())
		}
	})
}

func TestIdleConnectionsGiveWayToSlowNewcomers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const places, request = 40, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"
		pipes := network.NewPipes()
		listener, err := pipes.Host("server").Listen("server:80")
		if err != nil {
			t.Fatal(err)
		}
		c := config()
		c.MaxConnections = places
		s := New(c)
		s.Handle(Route{Method: "GET", Path: "/", Handler: text("served")})
		s.Listen(listener)
		var all sync.WaitGroup
		all.Go(func() { _ = s.Serve() })
		ask := func(conn net.Conn) {
			_, _ = io.WriteString(conn, request)
			response := make([]byte, 4096)
			if n, err := conn.Read(response); !strings.HasPrefix(string(response[:n]), "HTTP/1.1 200") {
				t.Errorf("got %q, %v", response[:n], err)
			}
		}
		for range places {
			conn := dial(t, pipes)
			defer conn.Close()
			ask(conn)
		}
		var slow sync.WaitGroup
		for range 3 * minNewcomers {
			conn := dial(t, pipes)
			defer conn.Close()
			slow.Go(func() {
				time.Sleep(2 * newcomerTime)
				ask(conn)
			})
			time.Sleep(newcomerTime / minNewcomers)
		}
		slow.Wait()
		if _, err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		all.Wait()
	})
}

// TestRequestsAndStreamsShareTheFiles: a stream leaves one place less for requests.
func TestRequestsAndStreamsShareTheFiles(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := config()
		c.MaxStreams, c.MaxFiles = 2, minNewcomers+3
		s := New(c)
		s.Handle(Route{Method: "GET", Path: "/", Handler: text("served")})
		s.Handle(Route{Method: "GET", Path: "/stream", Handler: func(r *Request) error {
			return r.Stream(func(ctx context.Context, _ io.WriteCloser) { <-ctx.Done() })
		}})
		s.Handle(Route{Method: "GET", Path: "/waits", Handler: func(r *Request) error {
			<-r.Context.Done()
			return nil
		}})
		serve(t, s, func(t *testing.T, pipes *network.Pipes) {
			for i, path := range []string{"/stream", "/waits", "/stream"} {
				_, _ = io.WriteString(dial(t, pipes), "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n")
				synctest.Wait()
				if status, _, _ := get(t, pipes, "GET", "/"); status != []string{"200", "200", "503"}[i] {
					t.Errorf("beside %d connections: %s", i+1, status)
				}
				synctest.Wait()
			}
		})
	})
}

// Close ends idle connections at once, lets requests finish, and closes the connections of those that take too long.
func TestClose(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := New(config())
		s.Handle(Route{Method: "GET", Path: "/waits", Handler: func(r *Request) error {
			<-r.Context.Done()
			return text("closing")(r)
		}})
		s.Handle(Route{Method: "GET", Path: "/slow", Handler: func(r *Request) error {
			time.Sleep(time.Minute + time.Second)
			return text("too late")(r)
		}})
		serve(t, s, func(t *testing.T, pipes *network.Pipes) {
			idle := dial(t, pipes)
			responses := make(chan string, 2)
			for _, path := range []string{"/waits", "/slow"} {
				conn := dial(t, pipes)
				_, _ = io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n")
				go func() {
					response, _ := io.ReadAll(conn)
					responses <- string(response)
				}()
			}
			synctest.Wait()
			start := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			closed := make(chan error, 1)
			go func() {
				cut, err := s.Close(ctx)
				if cut != 1 {
					t.Errorf("%d connections were cut", cut)
				}
				closed <- err
			}()
			if _, err := idle.Read(make([]byte, 1)); !errors.Is(err, io.EOF) || time.Since(start) != 0 {
				t.Errorf("idle connection: %v after %s", err, time.Since(start))
			}
			if response := <-responses; !strings.Contains(response, "closing") || !strings.Contains(response, "Connection: close") || time.Since(start) != 0 {
				t.Errorf("waiting request: %q after %s", response, time.Since(start))
			}
			if response := <-responses; response != "" || time.Since(start) != time.Minute {
				t.Errorf("slow request: %q after %s", response, time.Since(start))
			}
			if err := <-closed; err != nil {
				t.Error(err)
			}
		})
	})
}

func TestCloseReportsHandlersThatDoNotReturn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		s := New(config())
		s.Handle(Route{Method: "GET", Path: "/", Handler: func(*Request) error {
			<-release
			return nil
		}})
		serve(t, s, func(t *testing.T, pipes *network.Pipes) {
			conn := dial(t, pipes)
			defer conn.Close()
			_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			start := time.Now()
			if cut, err := s.Close(ctx); cut != 1 || err == nil || time.Since(start) != time.Second+abortTimeout {
				t.Errorf("%d connections were cut, error %v, after %s", cut, err, time.Since(start))
			}
			close(release)
		})
	})
}

func TestCloseBeforeServe(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		listener, err := pipes.Host("server").Listen("server:80")
		if err != nil {
			t.Fatal(err)
		}
		s := New(config())
		if _, err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.Listen(listener)
		if err := s.Serve(); err != nil {
			t.Error(err)
		}
		if _, err := pipes.Host("client").Dial(t.Context(), "server:80"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a closed server still listens: %v", err)
		}
	})
}

// TestSilentTLSConnections: who never begins the handshake is disconnected in time, and early when there are too many.
func TestSilentTLSConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		listener, err := pipes.Host("server").Listen("server:443")
		if err != nil {
			t.Fatal(err)
		}
		c := config()
		c.MaxConnections = 2
		s := New(c)
		s.Listen(network.ListenTLS(listener, &tls.Config{MinVersion: tls.VersionTLS13}, false))
		served := make(chan error, 1)
		go func() { served <- s.Serve() }()
		start := time.Now()
		var ended [2 + minNewcomers + 2]time.Duration
		var all sync.WaitGroup
		for i := range ended {
			conn, err := pipes.Host("client").Dial(t.Context(), "server:443")
			if err != nil {
				t.Fatal(err)
			}
			all.Go(func() {
				if _, err := io.Copy(io.Discard, conn); err != nil {
					t.Error(err)
				}
				ended[i] = time.Since(start)
				_ = conn.Close()
			})
			synctest.Wait()
		}
		all.Wait()
		want := slices.Concat([]time.Duration{newcomerTime, newcomerTime}, slices.Repeat([]time.Duration{c.ReadTimeout}, minNewcomers),
			[]time.Duration{newcomerTime + c.ReadTimeout, newcomerTime + c.ReadTimeout})
		if !slices.Equal(ended[:], want) {
			t.Errorf("ended after %v, wanted %v", ended, want)
		}
		if _, err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
}
