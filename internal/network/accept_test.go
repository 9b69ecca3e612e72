package network

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// scriptedListener returns the errors in turn, and a connection for each nil.
type scriptedListener struct {
	net.Listener
	results []error
}

func (l *scriptedListener) Accept() (net.Conn, error) {
	err := l.results[0]
	l.results = l.results[1:]
	return nil, err
}

func TestAccept(t *testing.T) {
	full := &net.OpError{Op: "accept", Err: syscall.EMFILE}
	results := slices.Repeat([]error{full}, 10)
	results = append(results, nil, syscall.ECONNABORTED, nil, net.ErrClosed)
	bubble.Test(t, func(t *testing.T) {
		var pauses []time.Duration
		accepted, start := 0, time.Now()
		err := Accept(nil, &scriptedListener{results: results}, func(net.Conn) { accepted++ }, func(_ error, pause time.Duration) {
			pauses = append(pauses, pause)
		})
		if !errors.Is(err, net.ErrClosed) || accepted != 2 {
			t.Errorf("%d connections, then %v", accepted, err)
		}
		const ms = time.Millisecond
		want := []time.Duration{5 * ms, 10 * ms, 20 * ms, 40 * ms, 80 * ms, 160 * ms, 320 * ms, 640 * ms, time.Second, time.Second, 5 * ms}
		if !slices.Equal(pauses, want) {
			t.Errorf("pauses %v, wanted %v", pauses, want)
		}
		if took := time.Since(start); took != 3280*ms {
			t.Errorf("took %s", took)
		}
	})
}

func TestAcceptEndsWhenDone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		done := make(chan struct{})
		start := time.Now()
		err := Accept(done, &scriptedListener{results: []error{syscall.EMFILE}}, nil, func(error, time.Duration) { close(done) })
		if err != nil || time.Since(start) != 0 {
			t.Errorf("%v after %s", err, time.Since(start))
		}
	})
}

type addressedConn struct {
	net.Conn
	remote net.Addr
}

func (c addressedConn) RemoteAddr() net.Addr { return c.remote }

func TestClientIP(t *testing.T) {
	for _, test := range []struct {
		remote net.Addr
		want   netip.Addr
	}{
		{&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}, netip.MustParseAddr("192.0.2.1")},
		{&net.TCPAddr{IP: net.ParseIP("fe80::1"), Zone: "eth0", Port: 1}, netip.MustParseAddr("fe80::1")},
		{&net.TCPAddr{IP: net.IPv4(127, 0, 0, 2), Port: 1}, netip.MustParseAddr("127.0.0.2")},
		{pipeAddress{"client", 1}, netip.Addr{}},
	} {
		if got := ClientIP(addressedConn{remote: test.remote}); got != test.want {
			t.Errorf("%s: %s, wanted %s", test.remote, got, test.want)
		}
	}
}
