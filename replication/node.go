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
	"github.com/stela-db/stela/internal/kinds"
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

// Node is a member of the cluster. It runs the Raft groups of all shards, and owns the identity, which says
// how many there are.
type Node struct {
	config        Config
	endpoint      *transport.Endpoint
	ctx           context.Context // ends when the node is closed
	cancel        context.CancelFunc
	changed       signal        // see host.changed
	disabledGates disabledGates // only set by tests
	roster        *Roster
	discovery     *Discovery
	membership    *Membership
	rivalWatch    *rivalWatch
	leaderWatch   *leaderWatch
	balancer      *balancer
	preference    *leaderPreference
	pauses        *cutPauses
	running       sync.WaitGroup // goroutines started by spawn

	startLock      chan struct{} // used as a mutex; held while groups start and the identity records that, and by Close
	logEndLock     chan struct{} // used as a mutex; guards recordedLogEnd and its file
	recordedLogEnd record.Position

	repairsCanceled atomic.Bool // set by CancelRepairs
	handicaps       sync.Map    // the Handicap of each node

	stopping  atomic.Bool               // set by EndWrites
	heldUntil atomic.Pointer[time.Time] // No proposal passes a group's proposeGate before then.

	mu       sync.Mutex                      // guards the fields below
	identity *identityFile                   // replaced, never modified, and only after the file has the new one
	groups   map[record.Shard]*Group         // never loses a group
	machines func(record.Shard) StateMachine // set by Start
	closed   bool                            // No goroutine is added to running once it is set.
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
		config: config, identity: identity, groups: map[record.Shard]*Group{},
		startLock: make(chan struct{}, 1), logEndLock: make(chan struct{}, 1), changed: make(signal, 1),
	}
	n.balancer, n.pauses, n.preference = &balancer{node: n}, newCutPauses(n), &leaderPreference{node: n}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	h := &host{
		self: n.self(), fs: config.FS, dir: config.Dir, logger: config.Logger, ctx: n.ctx, spawn: n.spawn,
		exit: config.Fatal, fatal: n.fatal, identity: n.currentIdentity, changed: n.changed,
	}
	metadata := func() *raftInstance { return n.Group(record.Metadata).currentInstance() }
	n.roster = newRoster(h, &config, known)
	n.rivalWatch = newRivalWatch(h, n.roster, metadata)
	fence := &fence{host: h, roster: n.roster, metadata: metadata}
	n.membership = &Membership{host: h, roster: n.roster, groups: n, checkSpace: config.Log.CheckSpace, demoteAfter: n.Stretch(demotionDelay)}
	n.discovery = &Discovery{
		host: h, roster: n.roster, rivalWatch: n.rivalWatch, fence: fence, groups: n,
		process: process{ID: rand.Text(), Safeguards: config.Safeguards},
		level:   config.Level, dataShards: config.DataShards, gathersLeaders: config.Load != nil, resolve: config.Network.Resolve,
		enter: n.enterCluster, neededJoiner: n.membership.neededJoiner,
	}
	n.endpoint = transport.New(transport.Config{
		Self: identity.peer(), Peers: n.roster.Addresses(), Listen: config.Listen, Network: config.Network, Pool: config.Pool, Logger: config.Logger,
		Timeout:         max(2*config.HeartbeatTimeout, 500*time.Millisecond),
		DiskHang:        config.Log.HangTimeout(),
		OnPeerGone:      n.onPeerGone,
		OnPeerConnected: n.onPeerConnected,
		OnForeignPeer:   n.rivalWatch.onForeignPeer,
		OnForeignCaller: n.rivalWatch.onRival,
		IsRemoved:       func(node int32) bool { return n.roster.Registry().State(node) == members.Removed },
		OnRemoved:       func() { n.config.Fatal(ErrRemoved) },
		OnStranger:      n.rivalWatch.onStranger,
		OnJoin:          n.discovery.handleJoin,

		HasSuperseded: n.roster.hasSuperseded, OnSuperseded: fence.onSuperseded, OnSupersededJoin: fence.fencingResponse,
	}, identity.Cluster)
	h.endpoint = n.endpoint
	n.leaderWatch = newLeaderWatch(n)
	n.registerHandlers()
	return n, nil
}

// registerHandlers registers the handlers of the reserved call kinds.
func (n *Node) registerHandlers() {
	n.endpoint.Handle(kinds.CallClusterInfo, true, n.discovery.handleClusterInfo)
	n.endpoint.Handle(kinds.CallProcess, true, n.discovery.handleProcess)
	n.endpoint.Handle(kinds.CallCaughtUp, false, n.membership.handleCaughtUp)
	n.endpoint.Handle(kinds.CallPause, false, n.pauses.handlePause)
	n.endpoint.Handle(kinds.CallCalm, false, n.balancer.handleCalm)
	n.endpoint.Handle(kinds.CallResume, false, n.pauses.handleResume)
	n.endpoint.Handle(kinds.CallStopping, false, n.handleStopping)
	n.endpoint.Handle(kinds.CallRegistry, false, n.roster.handleRegistry)
	n.endpoint.Handle(kinds.CallInstallSnapshot, false, n.handleInstallSnapshot)
	n.endpoint.Handle(kinds.CallFetchSnapshot, false, n.handleFetchSnapshot)
	n.endpoint.Handle(kinds.CallPlanFetches, false, n.handlePlanFetches)
	n.endpoint.Handle(kinds.CallFitToLead, false, n.preference.handleFitToLead)
	n.endpoint.Handle(kinds.CallAcknowledged, false, n.handleAcknowledged)
	n.endpoint.Handle(kinds.CallHasLeader, false, n.handleHasLeader)
	n.endpoint.Handle(kinds.CallLeaderContact, false, n.leaderWatch.handleLeaderContact)
	n.endpoint.Handle(kinds.CallTerm, false, n.handleTerm)
	n.endpoint.Handle(kinds.CallWatchCommits, false, n.handleWatchCommits)
	n.endpoint.Handle(kinds.CallRetainEntries, false, n.handleRetainEntries)
}

// Roster returns the list of the cluster's nodes.
func (n *Node) Roster() *Roster { return n.roster }

// Discovery returns the part that forms or joins a cluster, and receives the applications of other nodes.
func (n *Node) Discovery() *Discovery { return n.discovery }

// Membership returns the part that gives and takes the nodes' votes.
func (n *Node) Membership() *Membership { return n.membership }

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
	if others := n.roster.otherNodes(); len(others) > 0 && n.config.Listen == "" {
		return fmt.Errorf("the node of %s is in a cluster with the nodes %s, but has no cluster address: pass --raft %s",
			n.config.Dir, formatNodes(others), n.roster.Addresses()[n.config.Node])
	}
	// As soon as a new node listens, another one may make it enter a cluster, which starts the groups.
	wasFormed := n.currentIdentity().isFormed()
	greets := n.roster.Listens() && wasFormed
	if greets {
		if err := n.discovery.greetAll(false); err != nil {
			return err
		}
	}
	if err := n.endpoint.Start(); err != nil {
		return fmt.Errorf("start the cluster listener: %w", err)
	}
	if err := n.startOrFound(wasFormed); err != nil {
		return err
	}
	if !n.roster.hasOtherVoters() {
		n.startElections()
	}
	n.roster.noteAddresses()
	n.spawn(n.runUpkeep)
	if n.config.Listen == "" {
		return nil
	}
	if len(n.config.Join) > 0 {
		n.spawn(n.discovery.runJoin)
	}
	if greets {
		n.spawn(n.discovery.runGreetings)
	}
	n.spawn(n.leaderWatch.run)
	return n.watchBackups()
}

func (n *Node) startOrFound(wasFormed bool) error {
	if wasFormed {
		if err := n.discovery.claimPeers(); err != nil {
			return err
		}
		n.startLock <- struct{}{}
		err := n.startGroups()
		<-n.startLock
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
	case n.rivalWatch.isSoleMember():
		return n.discovery.createCluster(nil)
	}
	n.spawn(n.discovery.runBootstrap)
	return nil
}

// enterCluster stores a cluster in the identity and starts the groups. It does nothing if the node already
// belongs to that cluster.
func (n *Node) enterCluster(ctx context.Context, info *clusterInfo, from int32) error {
	select {
	case n.startLock <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-n.startLock }()
	if n.ctx.Err() != nil {
		return ErrClosed
	}
	identity := *n.currentIdentity()
	if identity.isFormed() {
		if identity.Cluster != info.cluster {
			return fmt.Errorf("node %d belongs to cluster %x, not to %x", n.config.Node, identity.Cluster, info.cluster)
		}
		return nil
	}
	identity.Cluster, identity.DataShards, identity.members = info.cluster, info.dataShards, info.members
	if err := n.setIdentity(&identity); err != nil {
		n.fatal(fmt.Errorf("store the cluster in the identity: %w", err))
		return err
	}
	id, _ := n.Cluster()
	n.config.Logger.Info("joined the cluster", "cluster", id, "data_shards", info.dataShards, "from", from,
		"founder", slices.Contains(info.members, n.self()))
	if err := n.startGroups(); err != nil {
		n.fatal(err)
		return err
	}
	n.endpoint.SetCluster(info.cluster)
	n.changed.raise()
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

// setIdentity stores and replaces the identity. The caller holds startLock, or the node is being restored or recovered.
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
	nodes := n.roster.Nodes()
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
	n.changed.raise()
	n.spawn(func() { n.sendAcknowledged(peer) })
	n.spawn(func() { n.discovery.announceAddress(peer.Node) })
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
	n.startLock <- struct{}{} // prevents further starts
	defer func() { <-n.startLock }()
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
