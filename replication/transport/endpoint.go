package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/log/record"
)

var (
	// ErrClosed is returned by a closed endpoint or shard.
	ErrClosed = errors.New("transport is closed")
	// ErrUnreachable is returned if there is no connection to a node.
	ErrUnreachable = errors.New("node cannot be reached")
	// ErrTimeout is returned if there was no response in time.
	ErrTimeout = errors.New("response timed out")
)

// Config configures an Endpoint.
type Config struct {
	Self    Peer
	Peers   map[int32]string // the first addresses of all nodes; see SetPeers
	Listen  string           // default: this node's address in Peers, if there are others
	Network network.Network
	Pool    *frame.Pool
	Logger  *slog.Logger
	// Timeout is how long a control request may take before its connection is closed.
	Timeout time.Duration
	// DiskHang is how long a sync may take on any node. Appends and votes may wait for several syncs.
	DiskHang time.Duration
	// OnPeerGone is called when the connection to a node has been lost and its address refuses new ones, so
	// the process has ended. It must not block.
	OnPeerGone func(node int32)
	// OnPeerConnected is called when the control connection to a node is established. It must not block.
	OnPeerConnected func(peer Peer)
	// OnForeignPeer is called whenever this node dials a peer that belongs to another cluster, and
	// OnForeignCaller whenever a node of another cluster dials this one as its peer. They must not block.
	OnForeignPeer, OnForeignCaller func(node int32, cluster [16]byte)
	// IsRemoved reports whether a node that is no peer once was one, and OnRemoved is called when a peer
	// says so of this node. They must not block.
	IsRemoved func(node int32) bool
	OnRemoved func()
	// OnStranger is called when a member of a cluster connects that is not and never was a peer. That is
	// this node's cluster, if it has one. It must not block.
	OnStranger func(node int32)
	// HasSuperseded reports whether this node's cluster has taken over from another one, and OnSuperseded is
	// called when the node at a peer's address says so of this node's cluster.
	HasSuperseded func(cluster [16]byte) bool
	OnSuperseded  func(peer int32, responder Peer, cluster [16]byte)
	// OnSupersededJoin takes the place of OnJoin for the nodes of a superseded cluster.
	OnSupersededJoin func() []byte
	// OnJoin responds to a node that calls Join.
	OnJoin func(ctx context.Context, from Peer, request []byte) []byte
}

// Handler handles a call. ctx ends with the caller's deadline or the connection.
type Handler func(ctx context.Context, from Peer, request []byte) ([]byte, error)

type handler struct {
	handle        Handler
	allowUnjoined bool
}

// Endpoint manages the connections between this node and the others.
type Endpoint struct {
	config   Config
	ctx      context.Context // ends when the endpoint is closed
	cancel   context.CancelFunc
	handlers [256]handler
	peers    atomic.Pointer[map[int32]*peer] // the other nodes; replaced under mu
	running  sync.WaitGroup                  // all goroutines; Close waits for them
	sent     Traffic

	mu          sync.Mutex // guards the fields below
	cluster     [16]byte
	listener    net.Listener
	serverConns map[*serverConn]struct{}
	shards      map[record.Shard]*Shard
	closed      bool
}

// New returns an endpoint that does nothing until Start is called.
func New(config Config, cluster [16]byte) *Endpoint {
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	e := &Endpoint{
		config:      config,
		cluster:     cluster,
		serverConns: map[*serverConn]struct{}{},
		shards:      map[record.Shard]*Shard{},
	}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.peers.Store(new(map[int32]*peer))
	e.SetPeers(config.Peers)
	if config.Listen == "" && len(e.peerMap()) > 0 {
		e.config.Listen = config.Peers[config.Self.Node]
	}
	return e
}

// Handle registers the handler for a call kind. allowUnjoined permits the call on connections where one of
// the nodes belongs to no cluster yet. Handle must be called before Start.
func (e *Endpoint) Handle(kind uint8, allowUnjoined bool, response Handler) {
	e.handlers[kind] = handler{response, allowUnjoined}
}

// Start listens on this node's address and connects to the other nodes.
func (e *Endpoint) Start() error {
	if e.config.Listen == "" {
		return nil
	}
	listener, err := e.config.Network.Listen(e.config.Listen)
	if err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		_ = listener.Close()
		return ErrClosed
	}
	e.listener = listener
	e.run(func() { e.accept(listener) })
	for _, remote := range e.peerMap() {
		e.connect(remote)
	}
	return nil
}

// run starts a goroutine that Close waits for. It must end when e.ctx does.
func (e *Endpoint) run(f func()) {
	e.running.Go(f)
}

// SetCluster sets the cluster that this node has joined, and replaces the connections that were established
// without one.
func (e *Endpoint) SetCluster(cluster [16]byte) {
	e.mu.Lock()
	e.cluster = cluster
	var stale []*serverConn
	for c := range e.serverConns {
		if c.unjoined {
			stale = append(stale, c)
		}
	}
	e.mu.Unlock()
	for _, c := range stale {
		c.closeOnIdle()
	}
	for _, remote := range e.peerMap() {
		remote.reconnect()
	}
}

// newHandshake returns this node's handshake for another node.
func (e *Endpoint) newHandshake(to int32, c class) handshake {
	e.mu.Lock()
	defer e.mu.Unlock()
	return handshake{class: c, cluster: e.cluster, node: e.config.Self.Node, incarnation: e.config.Self.Incarnation, target: to}
}

// checkPeer returns whether the node at the other end of a connection is the one that it says, or why not.
func (e *Endpoint) checkPeer(conn net.Conn, remote *handshake) rejectReason {
	node := remote.node
	known, removed := e.peerMap()[node] != nil, e.config.IsRemoved != nil && e.config.IsRemoved(node)
	unverified := e.verifyPeer(conn, node)
	if !known && !removed && unverified == nil && remote.cluster != [16]byte{} && node != e.config.Self.Node && e.config.OnStranger != nil {
		e.config.OnStranger(node)
	}
	switch {
	case remote.class == classJoin && e.config.OnJoin != nil:
	case remote.class != classJoin && known:
	case removed:
		return removedNode
	default:
		return unknownNode
	}
	if unverified != nil {
		e.config.Logger.Warn("cluster connection without the right certificate", "node", node, "from", conn.RemoteAddr().String(), "error", unverified)
		return otherCertificate
	}
	return accepted
}

// hasSuperseded reports whether this node's cluster has taken over from another one. Until an interrupted
// take-over is repeated, the node may still belong to that one.
func (e *Endpoint) hasSuperseded(cluster [16]byte) bool {
	return e.config.HasSuperseded != nil && e.config.HasSuperseded(cluster) && cluster != e.newHandshake(0, 0).cluster
}

func (e *Endpoint) verifyPeer(conn net.Conn, node int32) error {
	if verify := e.config.Network.VerifyPeer; verify != nil {
		return verify(conn, node)
	}
	return nil
}

func (e *Endpoint) shard(n record.Shard) *Shard {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.shards[n]
}

// accept accepts connections until the listener is closed.
func (e *Endpoint) accept(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			if e.ctx.Err() != nil {
				return
			}
			e.config.Logger.Warn("cannot accept cluster connections", "error", err)
			select {
			case <-time.After(100 * time.Millisecond):
				continue
			case <-e.ctx.Done():
				return
			}
		}
		e.run(func() { e.serveConn(conn) })
	}
}

// serveConn performs the handshake and serves the connection.
func (e *Endpoint) serveConn(conn net.Conn) {
	c := newServerConn(e, conn)
	if !e.admit(c) {
		_ = conn.Close()
		return
	}
	defer func() {
		c.close()
		c.queuesDone.Wait()
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.serverConns, c)
	}()
	err := network.SetUserTimeout(conn, tcpUserTimeout)
	var remote handshake
	var unjoined bool
	if err == nil {
		remote, unjoined, err = e.serverHandshake(conn)
	}
	isForeign := isRejected(err, otherCluster) || isRejected(err, supersededCluster)
	if isForeign && remote.class != classJoin && e.config.OnForeignCaller != nil && e.verifyPeer(conn, remote.node) == nil {
		e.config.OnForeignCaller(remote.node, remote.cluster)
	}
	if err == nil && remote.class == classJoin {
		err = e.serveJoin(conn, &remote)
	}
	if err != nil && e.ctx.Err() == nil && !isEarly(err, e.newHandshake(0, 0).cluster) {
		e.config.Logger.Warn("rejected cluster connection", "from", conn.RemoteAddr().String(), "error", err)
	}
	if err != nil || remote.class == classJoin {
		return
	}
	e.mu.Lock()
	c.peer, c.unjoined = remote.peer(), unjoined
	stale := unjoined && e.cluster != [16]byte{} && remote.cluster != [16]byte{}
	stale = stale || e.peerMap()[remote.node] == nil
	e.mu.Unlock()
	if stale { // Since the handshake, this node has joined a cluster or the other one was removed.
		return
	}
	c.serve()
}

// maxServerConns is the maximum number of connections from other nodes.
const maxServerConns = 256

func (e *Endpoint) admit(c *serverConn) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed || len(e.serverConns) >= maxServerConns {
		return false
	}
	e.serverConns[c] = struct{}{}
	return true
}

// Close closes all connections and waits for all goroutines. The shards must be closed first.
func (e *Endpoint) Close() error {
	e.mu.Lock()
	e.closed = true
	listener := e.listener
	conns := make([]*serverConn, 0, len(e.serverConns))
	for c := range e.serverConns {
		conns = append(conns, c)
	}
	e.mu.Unlock()
	e.cancel()
	var err error
	if listener != nil {
		err = listener.Close()
	}
	for _, c := range conns {
		c.close()
	}
	for _, remote := range e.peerMap() {
		remote.reconnect()
	}
	e.running.Wait()
	if err != nil {
		return fmt.Errorf("close cluster listener: %w", err)
	}
	return nil
}

// Sent returns the counters of the requests and responses to other nodes.
func (e *Endpoint) Sent() *Traffic { return &e.sent }
