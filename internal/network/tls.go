package network

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
)

// tlsHandshakeRecord is the first byte that a TLS client sends. No request of Kafka's protocol, of HTTP or between nodes
// begins with it: of Kafka's it would be the size of a request of more than 350 MB.
const tlsHandshakeRecord = 0x16

// ErrHandshake is wrapped by what a connection returns whose TLS handshake failed.
var ErrHandshake = errors.New("TLS handshake failed")

// ListenTLS returns a listener whose connections speak TLS. With optional they may also speak plaintext: their first byte tells. Accept
// waits for no client; the handshake comes with the first read or write, under its deadline.
func ListenTLS(listener net.Listener, config *tls.Config, optional bool) net.Listener {
	return &tlsListener{Listener: listener, config: config, optional: optional}
}

type tlsListener struct {
	net.Listener
	config   *tls.Config
	optional bool
	buffers  tlsBuffers // of its connections
}

// Accept implements net.Listener.
func (l *tlsListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &acceptedConn{Conn: conn, listener: l}, nil
}

// acceptedConn is a connection whose client may not have said yet what it speaks.
type acceptedConn struct {
	net.Conn // as it was accepted
	listener *tlsListener
	closed   atomic.Bool // shared with the Carrier

	once sync.Once
	data net.Conn // that reads and writes go to: Conn, or TLS over it
	err  error    // of the handshake
}

// established returns the connection that carries the data, after the handshake.
func (c *acceptedConn) established() (net.Conn, error) {
	c.once.Do(func() {
		if c.data, c.err = c.handshake(); c.err != nil {
			c.err = fmt.Errorf("%w: %w", ErrHandshake, c.err)
		}
	})
	return c.data, c.err
}

func (c *acceptedConn) handshake() (net.Conn, error) {
	if c.listener.optional {
		if first, err := peek(c.Conn); err != nil || first != tlsHandshakeRecord {
			return c.Conn, err
		}
	}
	conn := newTLSConn(c.Conn, &c.closed, &c.listener.buffers, func(raw net.Conn) *tls.Conn { return tls.Server(raw, c.listener.config) })
	return conn, conn.Handshake()
}

// Read implements net.Conn.
func (c *acceptedConn) Read(b []byte) (int, error) {
	conn, err := c.established()
	if err != nil {
		return 0, err
	}
	return conn.Read(b)
}

// Write implements net.Conn.
func (c *acceptedConn) Write(b []byte) (int, error) {
	conn, err := c.established()
	if err != nil {
		return 0, err
	}
	return conn.Write(b)
}

// dataConn returns the connection below an accepted one that carries the data.
func dataConn(conn net.Conn) net.Conn {
	if accepted, ok := conn.(*acceptedConn); ok {
		if established, err := accepted.established(); err == nil {
			return established
		}
	}
	return conn
}

// CloseWrite tells the other side that nothing more will be written. The connection can still be read.
func CloseWrite(conn net.Conn) error {
	if half, ok := dataConn(conn).(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// IsTLS reports whether a connection is encrypted. It waits for the handshake.
func IsTLS(conn net.Conn) bool {
	_, ok := dataConn(conn).(*tlsConn)
	return ok
}

// PeerCertificate returns the verified certificate of the other side, nil if it showed none. It waits for the handshake.
func PeerCertificate(conn net.Conn) *x509.Certificate {
	secure, ok := dataConn(conn).(*tlsConn)
	if !ok {
		return nil
	}
	if state := secure.ConnectionState(); len(state.VerifiedChains) > 0 {
		return state.PeerCertificates[0]
	}
	return nil
}

// peek waits for the first byte of a connection and leaves it there.
func peek(conn net.Conn) (byte, error) {
	if pipe, ok := conn.(*pipeConn); ok {
		return pipe.in.peek()
	}
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return 0, fmt.Errorf("cannot tell what a connection of type %T speaks", conn)
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, err
	}
	var b [1]byte
	var n int
	var failed error
	err = raw.Read(func(descriptor uintptr) (done bool) {
		n, _, failed = syscall.Recvfrom(int(descriptor), b[:], syscall.MSG_PEEK)
		return !errors.Is(failed, syscall.EAGAIN) && !errors.Is(failed, syscall.EINTR)
	})
	if err = errors.Join(err, failed); err != nil {
		return 0, err
	}
	if n == 0 {
		return 0, net.ErrClosed // the client left without a word
	}
	return b[0], nil
}
