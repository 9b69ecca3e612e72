package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/stela-db/stela/internal/network"
)

const (
	dialTimeout      = time.Second
	minRedialBackoff = 20 * time.Millisecond
	// MaxRedialBackoff is the longest pause between two attempts to connect to a peer.
	MaxRedialBackoff = 500 * time.Millisecond
)

// peerConn maintains one connection to another node and re-establishes it when it fails.
type peerConn struct {
	endpoint     *Endpoint
	remote       *peer
	class        class
	redialSignal chan struct{} // capacity 1; skips the pause before the next attempt

	mu   sync.Mutex    // guards the fields below
	conn *clientConn   // nil if not connected
	up   chan struct{} // closed while connected
	down chan struct{} // closed while not connected
	peer Peer          // the incarnation that answered last
	err  error         // why it is not connected

	wasLost  bool      // A connection within the cluster has ended.
	returned time.Time // see PeerStatus
}

func newPeerConn(e *Endpoint, remote *peer, c class) *peerConn {
	p := &peerConn{endpoint: e, remote: remote, class: c, redialSignal: make(chan struct{}, 1), peer: Peer{Node: remote.node}}
	p.up, p.down = make(chan struct{}), make(chan struct{})
	close(p.down)
	return p
}

func (p *peerConn) current() *clientConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conn
}

func (p *peerConn) status() PeerStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	return PeerStatus{Peer: p.peer, Address: p.remote.address, Connected: p.conn != nil, Err: p.err, Returned: p.returned}
}

// awaitConn waits for a connection to a node, see peerConn.awaitConn.
func (e *Endpoint) awaitConn(node int32, c class, timeout time.Duration, allowUnjoined bool, stop <-chan struct{}) (*clientConn, error) {
	remote := e.peerMap()[node]
	if remote == nil {
		return nil, fmt.Errorf("node %d is not among the peers: %w", node, ErrUnreachable)
	}
	return remote.connections[c].awaitConn(timeout, allowUnjoined, stop)
}

// awaitConn waits for a connection, for at most timeout or until stop is closed. allowUnjoined accepts a
// connection on which one of the nodes belongs to no cluster yet.
func (p *peerConn) awaitConn(timeout time.Duration, allowUnjoined bool, stop <-chan struct{}) (*clientConn, error) {
	c, next := p.usableConn(allowUnjoined)
	if c != nil {
		return c, nil
	}
	if timeout <= 0 {
		return nil, p.dialError()
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for c == nil {
		select {
		case <-next:
			c, next = p.usableConn(allowUnjoined)
		case <-timer.C:
			return nil, p.dialError()
		case <-stop:
			return nil, ErrClosed
		case <-p.remote.ctx.Done():
			if p.endpoint.ctx.Err() != nil {
				return nil, ErrClosed
			}
			return nil, p.dialError()
		}
	}
	return c, nil
}

// dialError returns ErrUnreachable with the reason, if it is known.
func (p *peerConn) dialError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		return fmt.Errorf("node %d: %w: %w", p.remote.node, ErrUnreachable, p.err)
	}
	return fmt.Errorf("node %d: %w", p.remote.node, ErrUnreachable)
}

// usableConn returns the connection, if it is usable. Otherwise it returns a channel that is closed when that
// may have changed.
func (p *peerConn) usableConn(allowUnjoined bool) (*clientConn, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.conn == nil:
		return nil, p.up
	case p.conn.unjoined && !allowUnjoined, p.conn.isDone():
		return nil, p.down
	}
	return p.conn, nil
}

func (p *peerConn) redial() {
	select {
	case p.redialSignal <- struct{}{}:
	default:
	}
}

// reconnect replaces a connection that was established without a cluster.
func (p *peerConn) reconnect() {
	if c := p.current(); c != nil && (c.unjoined || p.remote.ctx.Err() != nil) {
		c.closeWithError(ErrClosed)
	}
	p.redial()
}

// run keeps the connection established until the peer is removed or the endpoint is closed.
func (p *peerConn) run() {
	pause := minRedialBackoff
	wasUp := false
	for p.remote.ctx.Err() == nil {
		c, err := p.dial()
		if err == nil {
			p.setConn(c, nil)
			if c.unjoined && p.endpoint.newHandshake(0, 0).cluster != c.cluster || p.remote.ctx.Err() != nil {
				c.closeWithError(ErrClosed) // In the meantime, this node has joined a cluster or the peer was removed.
			}
			if p.class == classControl && p.endpoint.config.OnPeerConnected != nil {
				p.endpoint.config.OnPeerConnected(c.peer)
			}
			if p.class == classControl && !c.unjoined {
				p.endpoint.run(func() { p.remote.roundTrip.run(c) })
			}
			err = c.readLoop()
			p.setConn(nil, err)
			pause, wasUp = minRedialBackoff, !c.unjoined
			continue
		}
		p.logDialError(err)
		if wasUp && p.class == classControl && errors.Is(err, syscall.ECONNREFUSED) && p.endpoint.config.OnPeerGone != nil {
			p.endpoint.config.OnPeerGone(p.remote.node)
		}
		wasUp = false
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-p.redialSignal:
		case <-p.remote.ctx.Done():
		}
		timer.Stop()
		pause = min(2*pause, MaxRedialBackoff)
	}
}

func (p *peerConn) setConn(c *clientConn, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case c != nil:
		if p.peer = c.peer; p.wasLost {
			p.returned = time.Now()
		}
		p.down = make(chan struct{})
		close(p.up)
	case p.conn != nil:
		p.wasLost = p.wasLost || !p.conn.unjoined
		p.up = make(chan struct{})
		close(p.down)
	}
	p.conn, p.err = c, err
}

// logDialError logs why there is no connection, unless it is the same reason as before.
func (p *peerConn) logDialError(err error) {
	p.mu.Lock()
	same := p.err != nil && p.err.Error() == err.Error()
	p.err = err
	p.mu.Unlock()
	if same || p.remote.ctx.Err() != nil {
		return
	}
	if rejected, ok := errors.AsType[*HandshakeError](err); ok && !isEarly(err, p.endpoint.newHandshake(0, 0).cluster) {
		if onRemoved := p.endpoint.config.OnRemoved; rejected.reason == removedNode && onRemoved != nil {
			onRemoved()
			return
		}
		p.endpoint.config.Logger.Warn("no cluster connection", "node", p.remote.node, "address", p.remote.address, "error", err)
		return
	}
	p.endpoint.config.Logger.Debug("no cluster connection", "node", p.remote.node, "address", p.remote.address, "error", err)
}

func (p *peerConn) dial() (*clientConn, error) {
	ctx, cancel := context.WithTimeout(p.remote.ctx, dialTimeout)
	defer cancel()
	conn, err := p.endpoint.config.Network.Dial(ctx, p.remote.address)
	if err != nil {
		return nil, err
	}
	if err := network.SetUserTimeout(conn, tcpUserTimeout); err != nil {
		_ = conn.Close()
		return nil, err
	}
	// Closing the endpoint must interrupt the handshake.
	stop := context.AfterFunc(p.remote.ctx, func() { _ = conn.Close() })
	self := p.endpoint.newHandshake(p.remote.node, p.class)
	var peer handshake
	var unjoined bool
	if err = p.endpoint.verifyPeer(conn, p.remote.node); err == nil {
		peer, unjoined, err = clientHandshake(conn, self)
	}
	if onForeignPeer := p.endpoint.config.OnForeignPeer; isRejected(err, otherCluster) && onForeignPeer != nil {
		onForeignPeer(p.remote.node, peer.cluster)
	}
	if onSuperseded := p.endpoint.config.OnSuperseded; isRejected(err, supersededCluster) && onSuperseded != nil {
		onSuperseded(p.remote.node, peer.peer(), peer.cluster)
	}
	if !stop() || err != nil {
		_ = conn.Close()
		if err == nil {
			err = ErrClosed
		}
		return nil, err
	}
	c := newClientConn(p, conn, peer.peer())
	c.unjoined, c.cluster = unjoined, self.cluster
	return c, nil
}
