package replication

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	defaultHeartbeat       = 500 * time.Millisecond
	defaultCommitTimeout   = 400 * time.Millisecond
	singleHeartbeat        = 50 * time.Millisecond
	defaultSnapshotEntries = 16384
	defaultSnapshotBytes   = 1 << 30
	defaultTrailing        = 8192
	transferTimeout        = time.Second

	// FirstReservedKind is the first call kind that is reserved for this package.
	FirstReservedKind = 200

	// MaxDataShards is the maximum number of data shards in a cluster.
	MaxDataShards = 250
)

// Config configures a Node.
type Config struct {
	Identity
	// Peers maps node numbers to cluster addresses ("host:port"), including this node. The registry adds
	// and removes others.
	Peers   map[int32]string
	Listen  string   // default: this node's address in Peers if there are others; else it does not listen
	Join    []string // cluster addresses of nodes that are asked to admit this one, which then forms no cluster
	Level   uint32   // the newest feature level that this node knows, for those nodes
	Network network.Network
	FS      log.FS
	Dir     string // the data directory, as passed to OpenIdentity
	Log     *log.Log
	Pool    *frame.Pool
	Logger  *slog.Logger // nil disables logging
	// Fatal is called with errors after which this node must not continue, possibly several times. It
	// normally ends the process and does not return.
	Fatal            func(error)
	HeartbeatTimeout time.Duration // without contact, followers elect a new leader; default 500 ms, 50 ms for a single node
	CommitTimeout    time.Duration // an idle leader sends its commit index after this time; default 400 ms
	DataShards       int           // number of data shards if this node forms a cluster; default 1
	SnapshotEntries  uint64        // entries applied between snapshots; default 16384
	SnapshotBytes    int64         // payload bytes applied between snapshots; default 1 GiB
	TrailingEntries  uint64        // entries that Raft keeps after a snapshot; default 8192
	// Safeguards are the settings with which the node keeps clients out. A new node needs all that the
	// member has through which it joins.
	Safeguards []string
	// Load returns the node's average load since the last call, where 1 is busy. If it is nil, the leaders are
	// always spread over the nodes.
	Load func() float64
}

func (c *Config) setDefaults() error {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Listen == "" && len(c.Peers) > 1 {
		c.Listen = c.Peers[c.Node]
	}
	if c.HeartbeatTimeout == 0 {
		c.HeartbeatTimeout = defaultHeartbeat
		if c.Listen == "" {
			c.HeartbeatTimeout = singleHeartbeat
		}
	}
	if c.CommitTimeout == 0 {
		c.CommitTimeout = defaultCommitTimeout
	}
	if c.DataShards == 0 {
		c.DataShards = 1
	}
	if c.SnapshotEntries == 0 {
		c.SnapshotEntries = defaultSnapshotEntries
	}
	if c.SnapshotBytes == 0 {
		c.SnapshotBytes = defaultSnapshotBytes
	}
	if c.TrailingEntries == 0 {
		c.TrailingEntries = defaultTrailing
	}
	switch {
	case c.FS == nil || c.Log == nil || c.Pool == nil || c.Fatal == nil:
		return errors.New("config needs a file system, a log, a frame pool and a fatal error handler")
	case c.DataShards < 1 || c.DataShards > MaxDataShards:
		return fmt.Errorf("%d data shards, allowed are 1 to %d", c.DataShards, MaxDataShards)
	case len(c.Peers) > 0 && c.Peers[c.Node] == "":
		return fmt.Errorf("node %d is not among the peers", c.Node)
	case len(c.Peers) > identityMaxMembers:
		return fmt.Errorf("%d peers, at most %d", len(c.Peers), identityMaxMembers)
	}
	return nil
}

// Node is a member of the cluster. It runs the Raft groups of all shards.
type Node struct {
	config           Config
	process          process
	endpoint         *transport.Endpoint
	ctx              context.Context // ends when the node is closed
	cancel           context.CancelFunc
	joinLock         chan struct{} // used as a mutex; held while the node joins a cluster
	membershipSignal chan struct{} // capacity 1; triggers a check of the members
	logEndLock       chan struct{} // used as a mutex; guards recordedLogEnd and its file
	recordedLogEnd   record.Position
	disabledGates    disabledGates // only set by tests
	leaderWatch      *leaderWatch
	rivalWatch       *rivalWatch
	fence            *fence
	balancer         *balancer
	preference       *leaderPreference
	pauses           *cutPauses
	running          sync.WaitGroup          // goroutines started by spawn
	nodeSet          atomic.Pointer[nodeSet] // replaced by runMembership
	advisedJoin      bool                    // belongs to runMembership
	admit            func(context.Context, members.Applicant) (*members.Registry, error)

	rejoining       atomic.Bool // this incarnation replaces one that lost data, and has not caught up
	repairsCanceled atomic.Bool // set by CancelRepairs
	handicaps       sync.Map    // the Handicap of each node

	stopping  atomic.Bool               // set by EndWrites
	heldUntil atomic.Pointer[time.Time] // No proposal passes a group's proposeGate before then.

	mu       sync.Mutex // guards the fields below
	identity *identityFile
	groups   map[record.Shard]*Group
	machines func(record.Shard) StateMachine
	offered  *members.Registry // the newest one, which may not be adopted yet
	closed   bool
	moved    map[int32]string // addresses from greetings, which the registry does not have yet
}

// New returns a node that does nothing until Start is called.
func New(config Config) (*Node, error) {
	if err := config.setDefaults(); err != nil {
		return nil, fmt.Errorf("set up replication: %w", err)
	}
	identity, err := openIdentity(config.FS, config.Dir, config.Node)
	if err != nil {
		return nil, err
	}
	if identity.Incarnation != config.Incarnation {
		return nil, fmt.Errorf("data directory %s has incarnation %x, want %x", config.Dir, identity.Incarnation, config.Incarnation)
	}
	known, err := ReadRegistry(config.FS, config.Dir)
	if err != nil {
		return nil, err
	}
	n := &Node{
		config: config, offered: known, identity: identity, groups: map[record.Shard]*Group{},
		process: process{ID: rand.Text(), Safeguards: config.Safeguards}, moved: map[int32]string{},
		joinLock: make(chan struct{}, 1), logEndLock: make(chan struct{}, 1), membershipSignal: make(chan struct{}, 1),
	}
	n.rivalWatch, n.balancer, n.pauses = newRivalWatch(n), &balancer{node: n}, newCutPauses(n)
	n.fence = &fence{node: n}
	n.preference = &leaderPreference{node: n}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.nodeSet.Store(newNodeSet(known, config.Node, config.Peers))
	n.endpoint = transport.New(transport.Config{
		Self: identity.peer(), Peers: n.Addresses(), Listen: config.Listen, Network: config.Network, Pool: config.Pool, Logger: config.Logger,
		Timeout:         max(2*config.HeartbeatTimeout, 500*time.Millisecond),
		DiskHang:        config.Log.HangTimeout(),
		OnPeerGone:      n.onPeerGone,
		OnPeerConnected: n.onPeerConnected,
		OnForeignPeer:   n.rivalWatch.onForeignPeer,
		OnForeignCaller: n.rivalWatch.onRival,
		IsRemoved:       func(node int32) bool { return n.Registry().State(node) == members.Removed },
		OnRemoved:       func() { n.config.Fatal(ErrRemoved) },
		OnStranger:      n.rivalWatch.onStranger,
		OnJoin:          n.handleJoin,

		HasSuperseded: n.hasSuperseded, OnSuperseded: n.fence.onSuperseded, OnSupersededJoin: n.fencingResponse,
	}, identity.Cluster)
	n.leaderWatch = newLeaderWatch(n)
	n.registerHandlers()
	return n, nil
}

func (n *Node) self() transport.Peer {
	return transport.Peer{Node: n.config.Node, Incarnation: n.config.Incarnation}
}

func (n *Node) fatal(err error) {
	n.config.Fatal(err)
	n.config.Logger.Error("replication failed", "error", err) // last, because the log file may be on the failed disk
}

// spawn runs f on a goroutine that Close waits for. It returns false if the node is closed.
func (n *Node) spawn(f func()) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return false
	}
	n.running.Go(f)
	return true
}

// Start starts listening, and runs the groups if this node belongs to a cluster. Otherwise, a single node
// forms a cluster immediately, and other nodes form or join one in the background. machines is called once
// per shard before its group runs, from any goroutine. If the data directory has lost data, Start returns a
// *LostError on a single node and ErrRejoin on others. After an error, only Close may be called.
func (n *Node) Start(machines func(record.Shard) StateMachine) error {
	n.mu.Lock()
	n.machines = machines
	n.mu.Unlock()
	if others := n.otherNodes(); len(others) > 0 && n.config.Listen == "" {
		return fmt.Errorf("the node of %s is in a cluster with the nodes %s, but has no cluster address: pass --raft %s",
			n.config.Dir, formatNodes(others), n.Addresses()[n.config.Node])
	}
	greets := n.Listens() && n.currentIdentity().isFormed()
	if greets {
		if err := n.greetAll(false); err != nil {
			return err
		}
	}
	if err := n.endpoint.Start(); err != nil {
		return fmt.Errorf("start the cluster listener: %w", err)
	}
	if err := n.startOrFound(); err != nil {
		return err
	}
	if !n.hasOtherVoters() {
		n.startElections()
	}
	n.noteAddresses()
	n.spawn(n.runMembership)
	if n.config.Listen == "" {
		return nil
	}
	if len(n.config.Join) > 0 {
		n.spawn(n.runJoin)
	}
	if greets {
		n.spawn(n.runGreetings)
	}
	n.spawn(n.leaderWatch.run)
	return n.watchBackups()
}

func (n *Node) startOrFound() error {
	if n.currentIdentity().isFormed() {
		if err := n.rivalWatch.claimPeers(); err != nil {
			return err
		}
		n.joinLock <- struct{}{}
		err := n.startGroups()
		<-n.joinLock
		if err == nil {
			err = n.rivalWatch.awaitStrangers()
		}
		if err == nil {
			err = forgetRestore(n.config.FS, n.config.Dir)
		}
		return err
	}
	switch err := n.rivalWatch.awaitStrangers(); {
	case err != nil || n.currentIdentity().isFormed():
		return err
	case n.isSoleMember():
		return n.createCluster(nil)
	}
	n.spawn(n.runBootstrap)
	return nil
}

// startGroups opens and starts the groups of all shards.
func (n *Node) startGroups() error {
	n.mu.Lock()
	identity, machines := *n.identity, n.machines
	n.mu.Unlock()
	shards := record.Shard(identity.shards() + 1)
	for number := range shards {
		if err := n.Group(number).open(machines(number)); err != nil {
			return fmt.Errorf("open shard %d: %w", number, err)
		}
	}
	if err := n.checkDataLoss(); err != nil { // before any shard can vote
		return err
	}
	for number := range shards {
		if err := n.Group(number).start(n.initialConfiguration(&identity, number)); err != nil {
			return n.rejoinIfIncomplete(fmt.Errorf("start shard %d: %w", number, err))
		}
	}
	if identity.hasStarted(shards - 1) {
		return nil
	}
	identity.started, identity.addedStarted = true, identity.AddedShards
	return n.setIdentity(&identity)
}

// setIdentity stores and replaces the identity. The caller holds joinLock, or Start has not returned.
func (n *Node) setIdentity(identity *identityFile) error {
	if err := identity.save(n.config.FS, n.config.Dir); err != nil {
		return err
	}
	if err := identity.saveCopy(n.config.FS, n.config.Dir); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.identity = identity
	return nil
}

// currentIdentity returns the current identity, which must not be modified.
func (n *Node) currentIdentity() *identityFile {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.identity
}

// isJoining reports whether this node is meant for a cluster that exists, so that it must not form one.
func (n *Node) isJoining() bool { return len(n.config.Join) > 0 || n.Registry().Revision > 0 }

// Group returns the group of a shard. It can be called for any shard at any time; Group.Ready reports whether
// the group is running.
func (n *Node) Group(number record.Shard) *Group {
	n.mu.Lock()
	defer n.mu.Unlock()
	g := n.groups[number]
	if g == nil {
		g = newGroup(n, number)
		n.groups[number] = g
	}
	return g
}

// allGroups returns all groups in ascending order.
func (n *Node) allGroups() []*Group {
	n.mu.Lock()
	defer n.mu.Unlock()
	groups := make([]*Group, 0, len(n.groups))
	for _, g := range n.groups {
		groups = append(groups, g)
	}
	slices.SortFunc(groups, func(a, b *Group) int { return int(a.number) - int(b.number) })
	return groups
}

// Incarnation returns the random ID of the data directory. A new data directory has a new ID.
func (n *Node) Incarnation() [16]byte { return n.config.Incarnation }

// Cluster returns the cluster's ID as a UUID, and whether the node belongs to a cluster yet.
func (n *Node) Cluster() (id string, formed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return formatCluster(n.identity.Cluster), n.identity.isFormed()
}

func formatCluster(c [16]byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", c[:4], c[4:6], c[6:8], c[8:10], c[10:])
}

// Shards returns the number of data shards, which are numbered from 1. It is 0 until the node belongs to a
// cluster.
func (n *Node) Shards() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.identity.shards()
}

// Call calls the handler of the given kind on another node, or on this one. Requests and responses are
// limited to 4 MiB. If the error wraps ErrUnreachable, the request may have been processed. Errors of the
// handler are returned as text.
func (n *Node) Call(ctx context.Context, node int32, kind uint8, request []byte) ([]byte, error) {
	response, err := n.endpoint.Call(ctx, node, kind, request)
	if errors.Is(err, transport.ErrUnreachable) || errors.Is(err, transport.ErrClosed) || errors.Is(err, transport.ErrTimeout) {
		err = fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return response, err
}

// Handle registers the handler for a call kind below FirstReservedKind. It must be called before Start. The
// handler's context ends when the caller's deadline expires or the node is closed.
func (n *Node) Handle(kind uint8, handler func(ctx context.Context, from int32, request []byte) ([]byte, error)) {
	if kind >= FirstReservedKind {
		panic("BUG: reserved call kind")
	}
	n.endpoint.Handle(kind, false, func(ctx context.Context, from transport.Peer, request []byte) ([]byte, error) {
		return handler(ctx, from.Node, request)
	})
}

// PeerStatus is the state of another node.
type PeerStatus struct {
	Node        int32
	Address     string
	Incarnation [16]byte // zero if it has never answered
	Connected   bool
	Err         string        // why the node is not connected, if known
	Returned    time.Time     // when it was last connected again after an absence; zero if it had none
	RoundTrip   time.Duration // of the network; 0 if it was never measured
}

// Peers returns the other nodes in ascending order.
func (n *Node) Peers() []PeerStatus {
	var peers []PeerStatus
	for _, p := range n.endpoint.Peers() {
		status := PeerStatus{Node: p.Node, Address: p.Address, Incarnation: p.Incarnation, Connected: p.Connected, Returned: p.Returned}
		status.RoundTrip = n.endpoint.RoundTrip(p.Node)
		if p.Err != nil {
			status.Err = p.Err.Error()
		}
		peers = append(peers, status)
	}
	return peers
}

// candidacyOrder returns this node's position among the candidates that take turns after a node has failed. 0
// is first. The preferred leaders precede the others, and draining nodes come last. Handicaps do not count,
// because the nodes may disagree about them.
func (n *Node) candidacyOrder(failed int32) int {
	nodes := n.Nodes()
	at := slices.Index(nodes, failed)
	turns := slices.Concat(nodes[at+1:], nodes[:max(0, at)])
	slices.SortStableFunc(turns, func(a, b int32) int {
		return n.reluctance(a)/reluctanceUnpreferred - n.reluctance(b)/reluctanceUnpreferred
	})
	return max(0, slices.Index(turns, n.config.Node))
}

// onPeerGone is called by the transport when a node's address refuses connections.
func (n *Node) onPeerGone(node int32) {
	for _, g := range n.allGroups() {
		g.onLeaderDisconnected(node)
	}
}

// onPeerConnected is called by the transport when a node has connected.
func (n *Node) onPeerConnected(peer transport.Peer) {
	n.rivalWatch.forget(peer.Node)
	n.wakeMembership()
	n.spawn(func() { n.sendAcknowledged(peer) })
	n.spawn(func() { n.announceAddress(peer.Node) })
}

func (n *Node) startElections() {
	for _, g := range n.allGroups() {
		if in := g.currentInstance(); in != nil {
			in.startElection()
		}
	}
}

// Close transfers leadership to other nodes if possible, waits briefly until the entries on this node are
// known to be committed (see Replay), and stops all groups, connections and goroutines. The log stays open.
func (n *Node) Close() error {
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return nil
	}
	n.mu.Unlock()
	n.HandOverLeadership()
	n.mu.Lock()
	n.closed = true
	n.mu.Unlock()
	n.cancel()
	n.joinLock <- struct{}{} // prevents further starts
	defer func() { <-n.joinLock }()
	var all sync.WaitGroup
	groups := n.allGroups()
	errs := make([]error, len(groups))
	for i, g := range groups {
		all.Go(func() { errs[i] = g.close() })
	}
	all.Wait()
	errs = append(errs, n.endpoint.Close())
	n.running.Wait()
	return errors.Join(errs...)
}

// Sent returns the counters of the requests and responses to other nodes.
func (n *Node) Sent() *transport.Traffic { return n.endpoint.Sent() }
