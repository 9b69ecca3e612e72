package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
)

const (
	writeTimeout = 5 * time.Second
	// maxSilence is how long a connection may be silent while requests are pending. It is much longer than
	// any response takes, so that a slow response does not close the connection.
	maxSilence = 20 * time.Second
	// tcpUserTimeout limits how long sent data may remain unacknowledged (TCP_USER_TIMEOUT).
	tcpUserTimeout = 5 * time.Second
)

// clientConn is a connection that this node has dialed. It sends requests and receives responses.
type clientConn struct {
	owner    *peerConn
	conn     net.Conn
	peer     Peer
	id       raft.ServerID
	unjoined bool     // this node or the peer belongs to no cluster yet
	cluster  [16]byte // this node's cluster in the handshake
	outbox   *outbox
	done     chan struct{} // closed when the connection has failed or was closed

	mu          sync.Mutex // guards the fields below
	pending     map[uint64]responseFunc
	lastID      uint64
	silentSince time.Time // when the connection became silent with pending requests; zero if it is not
	err         error     // why the connection was closed
}

// responseFunc receives the response to a request, or an error. It is called on the connection's read
// goroutine and must not block. m is only valid during the call.
type responseFunc func(m *message, err error)

func newClientConn(p *peerConn, conn net.Conn, peer Peer) *clientConn {
	done := make(chan struct{})
	return &clientConn{
		owner: p, conn: conn, peer: peer, id: peer.ServerID(),
		outbox: newOutbox(conn, done, &p.endpoint.sent), done: done, pending: map[uint64]responseFunc{},
	}
}

// closeWithError closes the connection. All pending requests fail with err.
func (c *clientConn) closeWithError(err error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = fmt.Errorf("node %d: %w: %w", c.peer.Node, ErrUnreachable, err)
	pending := c.pending
	c.pending = nil
	close(c.done)
	c.mu.Unlock()
	_ = c.conn.Close()
	for _, f := range pending {
		f(nil, c.err)
	}
}

func (c *clientConn) isDone() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// readLoop reads responses until the connection fails, and returns the error.
func (c *clientConn) readLoop() error {
	stop := context.AfterFunc(c.owner.endpoint.ctx, func() { c.closeWithError(ErrClosed) })
	defer stop()
	r := newReader(c.conn, c.owner.endpoint.config.Pool)
	for {
		m, err := r.next()
		if err == nil && !m.isResponse() {
			err = fmt.Errorf("unexpected request of kind %d: %w", m.kind, errProtocol)
		}
		if err != nil {
			if errors.Is(err, errProtocol) {
				c.owner.endpoint.config.Logger.Warn("closing cluster connection", "node", c.peer.Node, "class", c.owner.class, "error", err)
			}
			if errors.Is(err, io.EOF) {
				err = io.EOF
			}
			c.closeWithError(err)
			return err
		}
		c.mu.Lock()
		f := c.pending[m.id]
		delete(c.pending, m.id)
		if c.silentSince = (time.Time{}); len(c.pending) > 0 {
			c.silentSince = time.Now()
		}
		c.mu.Unlock()
		if f != nil { // else the request was cancelled
			if m.isError() {
				f(nil, &RemoteError{Node: c.peer.Node, Text: string(m.headerBytes)})
			} else {
				f(&m, nil)
			}
		}
		m.release()
	}
}

// addPending registers a request and returns its ID.
func (c *clientConn) addPending(f responseFunc) (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return 0, c.err
	}
	c.lastID++
	c.pending[c.lastID] = f
	if c.silentSince.IsZero() {
		c.silentSince = time.Now()
	}
	return c.lastID, nil
}

// cancelRequest cancels a request and reports whether it was still pending. It closes the connection if that
// has been silent for too long.
func (c *clientConn) cancelRequest(id uint64) bool {
	c.mu.Lock()
	_, ok := c.pending[id]
	delete(c.pending, id)
	silent := c.silentSince
	c.mu.Unlock()
	if ok && !silent.IsZero() && time.Since(silent) > maxSilence {
		c.closeWithError(fmt.Errorf("no data received for %v: %w", maxSilence, ErrTimeout))
	}
	return ok
}

// write sends a complete message. An error closes the connection.
func (c *clientConn) write(buffers net.Buffers) error {
	if err := c.outbox.send(buffers); err != nil {
		c.closeWithError(err)
		return c.closeError()
	}
	return nil
}

// closeError returns why the connection was closed, or nil.
func (c *clientConn) closeError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// callResult is the result of a request.
type callResult struct {
	header []byte
	err    error
}

// ping reports whether the node responds within timeout. It also returns true if stop is closed.
func (c *clientConn) ping(timeout time.Duration, stop <-chan struct{}) bool {
	_, err := c.roundTrip(header{kind: kindCall, call: kinds.CallPing}, nil, timeout, stop)
	_, refused := errors.AsType[*RemoteError](err)
	return err == nil || refused || errors.Is(err, ErrClosed)
}

// roundTrip sends a request without entries and returns the head of the response.
func (c *clientConn) roundTrip(h header, head []byte, timeout time.Duration, stop <-chan struct{}) ([]byte, error) {
	responses := make(chan callResult, 1)
	id, err := c.addPending(func(m *message, err error) {
		if err != nil {
			responses <- callResult{err: err}
			return
		}
		responses <- callResult{header: append([]byte(nil), m.headerBytes...)}
	})
	if err != nil {
		return nil, err
	}
	b := make([]byte, headerBytes+len(head))
	copy(b[headerBytes:], head)
	h.length, h.id = uint32(len(b)), id
	putHeader(b, h)
	if err := c.write(net.Buffers{b}); err != nil {
		c.cancelRequest(id)
		return nil, err
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case result := <-responses:
		return result.header, result.err
	case <-timer.C:
		c.cancelRequest(id)
		return nil, fmt.Errorf("node %d after %v: %w", c.peer.Node, timeout, ErrTimeout)
	case <-stop:
		c.cancelRequest(id)
		return nil, ErrClosed
	}
}
