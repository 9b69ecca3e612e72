package httpapi

import (
	"net"
	"strings"
	"sync"
	"testing"
)

// remoteListener accepts connections as if they came from another host.
type remoteListener struct {
	net.Listener
	mu   sync.Mutex // guards host
	host net.IP
}

func (l *remoteListener) setHost(host net.IP) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.host = host
}

func (l *remoteListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	l.mu.Lock()
	defer l.mu.Unlock()
	return &remoteConn{Conn: conn, host: l.host}, err
}

type remoteConn struct {
	net.Conn
	host net.IP
}

func (c *remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: c.host, Port: 1} }

func TestOneAddressHasItsLimit(t *testing.T) {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	from := &remoteListener{Listener: raw, host: net.IPv4(192, 0, 2, 1)}
	s := withoutBroker(Config{MaxConnectionsPerIP: 3})
	s.listen(from)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	defer func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()
	ask := func() (net.Conn, string) {
		conn, err := net.Dial("tcp", raw.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		// The server may close a rejected connection before the request is written.
		_, _ = conn.Write([]byte("GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n"))
		response := make([]byte, 4096)
		n, _ := conn.Read(response)
		return conn, string(response[:n])
	}
	for range 3 {
		conn, response := ask()
		defer conn.Close()
		if !strings.HasPrefix(response, "HTTP/1.1 200") || !strings.Contains(response, "\r\nDate: ") {
			t.Errorf("%q", response)
		}
	}
	conn, response := ask()
	conn.Close()
	if !strings.HasPrefix(response, "HTTP/1.1 429") || !strings.Contains(response, "overloaded") {
		t.Errorf("the fourth: %q", response)
	}
	from.setHost(net.IPv6loopback)
	for range 5 {
		conn, response := ask()
		defer conn.Close()
		if !strings.HasPrefix(response, "HTTP/1.1 200") {
			t.Errorf("loopback: %q", response)
		}
	}
}

func TestOneAddressGetsMostOfALowLimit(t *testing.T) {
	for limit, want := range map[int][2]int{0: {256, 2500}, 1: {1, 1}, 64: {48, 48}, 768: {256, 576}} {
		c := Config{MaxConnections: limit, MaxSubscriptions: limit}.withDefaults()
		if got := [2]int{c.MaxConnectionsPerIP, c.MaxSubscriptionsPerIP}; got != want {
			t.Errorf("one address gets %d of %d, want %d", got, limit, want)
		}
	}
}
