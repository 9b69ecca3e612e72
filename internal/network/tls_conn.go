package network

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
)

const (
	// maxHeldBytes is how much of what is written is encrypted before it is sent.
	maxHeldBytes = 256 << 10
	// maxRecordBytes is how much plaintext a TLS record can carry.
	maxRecordBytes = 16 << 10
)

// tlsConn is a TLS connection that sends what is written at once in one piece. crypto/tls alone makes a system call for each
// record, and a record has at most 16 KiB.
type tlsConn struct {
	*tls.Conn
	out *recordWriter
}

// tlsBuffers are what connections borrow while something is written.
type tlsBuffers struct {
	plaintext sync.Pool // of *bufio.Writer, with room for one record
	records   sync.Pool // of *[]byte
}

func newTLSConn(raw net.Conn, closed *atomic.Bool, buffers *tlsBuffers, start func(net.Conn) *tls.Conn) *tlsConn {
	out := &recordWriter{Conn: raw, closed: closed, buffers: buffers}
	return &tlsConn{start(out), out}
}

// Write implements net.Conn.
func (c *tlsConn) Write(b []byte) (int, error) {
	return c.writeHeld(func() (int64, error) {
		n, err := c.Conn.Write(b)
		return int64(n), err
	})
}

func (c *tlsConn) writeHeld(write func() (int64, error)) (int, error) {
	c.out.hold()
	n, err := write()
	return int(n), errors.Join(err, c.out.release())
}

// WriteBuffers writes all buffers, with as few system calls as the connection allows.
func WriteBuffers(conn net.Conn, buffers *net.Buffers) (int64, error) {
	conn = dataConn(conn)
	secure, ok := conn.(*tlsConn)
	if !ok {
		return buffers.WriteTo(conn)
	}
	n, err := secure.writeHeld(func() (int64, error) { return secure.writeFullRecords(buffers) })
	return int64(n), err
}

// writeFullRecords joins small buffers, because each write begins a record, and each record has a fixed cost on both sides.
func (c *tlsConn) writeFullRecords(buffers *net.Buffers) (int64, error) {
	plaintext, _ := c.out.buffers.plaintext.Get().(*bufio.Writer)
	if plaintext == nil {
		plaintext = bufio.NewWriterSize(nil, maxRecordBytes)
	}
	defer c.out.buffers.plaintext.Put(plaintext)
	plaintext.Reset(c.Conn)
	defer plaintext.Reset(nil)
	n, err := buffers.WriteTo(plaintext)
	if err == nil {
		err = plaintext.Flush()
	}
	return n - int64(plaintext.Buffered()), err
}

// recordWriter sits below a TLS connection and collects records.
type recordWriter struct {
	net.Conn
	closed  *atomic.Bool
	buffers *tlsBuffers

	mu      sync.Mutex // guards what follows; reading from a TLS connection may write, too
	writers int        // who wants records to be held
	held    *[]byte    // nil: nothing is held
}

func (w *recordWriter) hold() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writers++
}

// release sends what is held.
func (w *recordWriter) release() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writers--
	return w.flush()
}

func (w *recordWriter) flush() error {
	if w.held == nil {
		return nil
	}
	_, err := w.Conn.Write(*w.held)
	*w.held = (*w.held)[:0]
	w.buffers.records.Put(w.held)
	w.held = nil
	return err
}

// Write implements net.Conn for crypto/tls.
func (w *recordWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writers == 0 {
		return w.Conn.Write(b)
	}
	if w.held == nil {
		if w.held, _ = w.buffers.records.Get().(*[]byte); w.held == nil {
			w.held = new([]byte)
		}
	}
	*w.held = append(*w.held, b...)
	if len(*w.held) < maxHeldBytes {
		return len(b), nil
	}
	return len(b), w.flush()
}

// DialTLS makes a TLS connection over one that dial makes. The other side's certificate must be valid for the address's host.
func DialTLS(ctx context.Context, address string, dial func(context.Context, string) (net.Conn, error), config *tls.Config) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", address, err)
	}
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName = host
	}
	raw, err := dial(ctx, address)
	if err != nil {
		return nil, err
	}
	conn := newTLSConn(raw, &atomic.Bool{}, &tlsBuffers{}, func(raw net.Conn) *tls.Conn { return tls.Client(raw, config) })
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, fmt.Errorf("connect to %s: %w: %w", address, ErrHandshake, err)
	}
	return conn, nil
}
