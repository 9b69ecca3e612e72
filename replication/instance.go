package replication

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	maxAppendEntries = transport.MaxAppendEntries
	// drainTimeout is how long close lets the state machine apply pending proposals.
	drainTimeout = 10 * time.Second
	// snapshotRetryInterval is the pause after a failed snapshot.
	snapshotRetryInterval = 5 * time.Second
)

// disabledGates lets tests disable the commit gates (see commit_gates.go) one by one, to verify that the tests
// detect it. It cannot be set from outside the package.
type disabledGates struct {
	appendReply     bool // gate 1
	applyEntries    bool
	commit          bool // gate 3
	internalEntries bool // Raft's own entries are not synced before StoreLogs returns, like commands
}

func (disabled disabledGates) apply(config *transport.ShardConfig, in *raftInstance) {
	noWait := func(record.Index, record.Term) error { return nil }
	if disabled.appendReply {
		config.Durable = noWait
	}
	if disabled.applyEntries {
		in.fsm.waitDurable = noWait
	}
	if disabled.commit {
		config.Commit = func(i record.Index) record.Index { return i }
	}
	in.store.internalEntriesAsync = disabled.internalEntries
}

// raftInstance is a running hashicorp/raft instance with its stores and transport. A group starts a new
// instance when a snapshot has been installed, because Raft cannot install a snapshot over a conflicting log.
type raftInstance struct {
	group                *Group
	raft                 *raft.Raft
	transport            *transport.Shard
	store                *logStore
	fsm                  *fsm
	failure              *fatalState
	proposals            *proposals
	notify               chan bool     // leadership changes from Raft; must always be read
	changed              chan struct{} // capacity 1; signals a leadership change
	stop                 chan struct{} // closed when the instance is being closed
	running              sync.WaitGroup
	leaderTerm           atomic.Uint64               // the term in which this node leads and has applied all previous entries, or 0
	servingTerm          atomic.Uint64               // the last term for which StateMachine.BecomeLeader has returned
	slowestVote          slowestVote                 // since the last leader
	transferBlockedSince atomic.Pointer[time.Time]   // when proposals began to fail because of a leadership transfer
	commitWatch          atomic.Pointer[commitWatch] // the last request to a leader

	mu                sync.Mutex // guards the fields below
	leading           bool       // last value received from notify
	leadershipChanges uint64     // number of values received from notify
	leadingSince      time.Time  // when the last one was
	closing           bool
	pending           int                            // number of proposals and other futures that Raft has not answered
	drained           chan struct{}                  // closed when closing is set and pending is 0
	installTargets    map[raft.ServerID]record.Index // index of the snapshot that each follower is installing
}

func (g *Group) raftConfig(notify chan bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = g.node.self().ServerID()
	c.HeartbeatTimeout = g.node.config.HeartbeatTimeout
	c.ElectionTimeout = g.node.config.HeartbeatTimeout
	c.LeaderLeaseTimeout = g.node.config.HeartbeatTimeout * 4 / 5
	c.CommitTimeout = g.node.config.CommitTimeout
	c.MaxAppendEntries = maxAppendEntries
	c.BatchApplyCh = false // the sequencer packs batches into an entry until the unbuffered channel accepts the previous one
	c.ShutdownOnRemove = false
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.TrailingLogs = g.node.config.TrailingEntries
	c.SnapshotThreshold = math.MaxInt64 // fsm decides when to take snapshots
	c.SnapshotInterval = 24 * time.Hour
	c.NotifyCh = notify
	c.Logger = newRaftLogger(g.logger)
	return c
}

// newInstance starts Raft with the entries in the log. Before that, prepare may add to them.
func (g *Group) newInstance(prepare func(*raftInstance) error) (*raftInstance, error) {
	in := &raftInstance{
		group: g, failure: newFatalState(g.node.fatal), proposals: newProposals(),
		notify: make(chan bool, 1), changed: make(chan struct{}, 1), stop: make(chan struct{}), drained: make(chan struct{}),
		installTargets: map[raft.ServerID]record.Index{},
	}
	stable := newStableStore(g.stable, in.failure)
	stable.onOlderTerm = in.restartOnOlderTerm
	in.store = &logStore{
		log: g.node.config.Log, shard: g.log, pool: g.node.config.Pool, stable: stable, snapshots: g.snapshots, failure: in.failure, lowestFollowerIndex: in.lowestFollowerIndex,
		onUnreadable: in.transferAfterReadError,
	}
	if err := in.reconcileSnapshot(); err != nil {
		return nil, err
	}
	in.fsm = &fsm{
		machine: g.machine, shard: g.log, waitDurable: in.store.waitDurable, failure: in.failure,
		onApplied: in.onApplied, onSnapshot: g.node.tryRecordLogEnd, snapshotDue: make(chan struct{}, 1),
		snapshotEntries: g.node.config.SnapshotEntries, snapshotBytes: g.node.config.SnapshotBytes,
	}
	in.fsm.awaitRepair, in.fsm.hasPeers = in.awaitRepair, func() bool { return len(g.node.roster.Nodes()) > 1 }
	in.fsm.applied.Store(uint64(g.machine.Applied()))
	in.fsm.replayed.Store(uint64(g.SnapshotIndex()))
	g.log.SetApplied(g.machine.Applied())
	state := new(raftState)
	shardConfig := transport.ShardConfig{
		Number:            g.number,
		Pin:               in.store.pin,
		EntriesAfter:      in.store.entriesAfter,
		Commit:            in.store.durableCommit,
		Durable:           in.store.waitDurable,
		LastSnapshot:      g.snapshots.lastEntry,
		DiskStalled:       in.store.isStalled,
		RefusesVote:       in.store.refusesVote,
		IsCandidate:       func(term uint64) bool { return state.isCandidate() && in.store.startedElectionIn(term) },
		OnVote:            in.slowestVote.observe,
		IsFollowing:       state.isFollowingIn,
		HeartbeatInterval: g.node.config.HeartbeatTimeout / 4,
		Fetch:             g.serveEntries,
		Install:           in.sendSnapshot,
	}
	g.node.disabledGates.apply(&shardConfig, in)
	in.transport = g.node.endpoint.Shard(shardConfig)
	raftConfig := g.raftConfig(in.notify)
	in.failure.starting.Store(true)
	err := prepare(in)
	if err == nil {
		err = in.makeRaft(raftConfig, stable)
	}
	if err != nil {
		in.transport.Close()
		return nil, fmt.Errorf("start raft of shard %d: %w", g.number, err)
	}
	state.raft.Store(in.raft)
	in.spawn(in.resolveProposals) // ends when awaitingRaft is closed
	in.spawn(in.watchLeadership)
	in.spawn(in.notifyStateMachine)
	in.spawn(in.snapshotLoop)
	return in, nil
}

// makeRaft creates the raft.Raft, which reads the log and the term.
func (in *raftInstance) makeRaft(config *raft.Config, stable *stableStore) error {
	r, err := raft.NewRaft(config, in.fsm, in.store, stable, in.group.snapshots, in.transport)
	in.failure.starting.Store(false)
	if err != nil {
		return err
	}
	if err := in.failure.err(); err != nil { // the stores return no errors to Raft, so check for them here
		in.transport.Stop()
		in.failure.unblock()
		return errors.Join(err, r.Shutdown().Error())
	}
	in.raft = r
	return nil
}

// raftState gives callbacks access to Raft's state, also while raft.NewRaft is still running.
type raftState struct{ raft atomic.Pointer[raft.Raft] }

// isFollowingIn reports whether Raft is a follower in the given term.
func (s *raftState) isFollowingIn(term uint64) bool {
	r := s.raft.Load()
	return r != nil && r.State() == raft.Follower && r.CurrentTerm() == term
}

// isCandidate reports whether Raft is a candidate.
func (s *raftState) isCandidate() bool {
	r := s.raft.Load()
	return r != nil && r.State() == raft.Candidate
}

// restartOnOlderTerm replaces an instance that would return to an earlier term. When it returns, the instance
// no longer sends any messages.
func (in *raftInstance) restartOnOlderTerm(from, to uint64) {
	in.transport.Stop()
	in.group.restartInstance(in, fmt.Sprintf("message of term %d received while term %d started", to, from))
}

// reconcileSnapshot makes the log consistent with the newest snapshot.
func (in *raftInstance) reconcileSnapshot() error {
	g := in.group
	appended, err := in.store.stable.isMarked(keyAppended)
	if err != nil {
		return err
	}
	in.store.appended.Store(appended)
	if err := in.store.loadAcknowledged(); err != nil {
		return err
	}
	meta := g.snapshots.newest()
	if meta == nil {
		return nil
	}
	return in.store.reconcileWithSnapshot(meta, g.machine.Applied())
}

// bootstrap writes the initial configuration to an empty log, on each founding member. raft.BootstrapCluster
// is not used because it is not atomic: it stores the term first, and does nothing if a crash follows.
func (in *raftInstance) bootstrap(configuration raft.Configuration) error {
	if len(configuration.Servers) == 0 || in.store.appended.Load() || in.group.log.Last() > 0 || in.group.snapshots.newest() != nil {
		return nil
	}
	first := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(configuration)}
	if err := in.store.StoreLog(first); err != nil {
		return err
	}
	term, err := in.store.stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil || term > 0 {
		return err
	}
	return in.store.stable.SetUint64([]byte(keyCurrentTerm), 1)
}

// spawn starts a goroutine that close waits for.
func (in *raftInstance) spawn(f func()) {
	in.running.Go(f)
}

// addPending counts a request to Raft. It returns false if the instance is being closed.
func (in *raftInstance) addPending() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closing {
		return false
	}
	in.pending++
	return true
}

func (in *raftInstance) donePending() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.pending--
	if in.pending == 0 && in.closing {
		close(in.drained)
	}
}

// await waits for a Raft future or for ctx. Even if ctx ends first, the future remains counted, because Raft
// never answers it after it has been shut down.
func (in *raftInstance) await(ctx context.Context, start func() raft.Future) error {
	if in == nil || !in.addPending() {
		return ErrNotReady
	}
	done := make(chan error, 1)
	go func() { // ends when Raft answers
		defer in.donePending()
		done <- start().Error()
	}()
	select {
	case err := <-done:
		if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) {
			err = fmt.Errorf("%w: %w", ErrNotLeader, err)
		}
		if err == nil && in.fsm.stopped.Load() { // a barrier has passed entries that were not applied
			return ErrNotReady
		}
		return err
	case <-in.stop:
		return ErrNotReady
	case <-ctx.Done():
		return ctx.Err()
	}
}

// close stops the instance. All proposals have been answered when it returns. The order matters: the
// transport stops, goroutines blocked by disk errors are released, pending requests are answered, Raft shuts
// down, and requests that it never read are released.
func (in *raftInstance) close() {
	in.mu.Lock()
	in.closing = true
	in.leaderTerm.Store(0)
	if in.pending == 0 {
		close(in.drained)
	}
	in.mu.Unlock()
	in.stopTransport()
	in.drain()
	if err := in.raft.Shutdown().Error(); err != nil {
		in.group.logger.Warn("shutdown of raft failed", "error", err)
	}
	close(in.stop)
	close(in.proposals.awaitingRaft)
	in.transport.Close()
	in.running.Wait()
}

// drain waits until Raft has answered all proposals and futures: a leader without followers steps down and fails
// them. Those that are queued for the state machine would never be answered after the shutdown, so one that
// needs longer than drainTimeout leaves the rest unapplied.
func (in *raftInstance) drain() {
	ticker := time.NewTicker(drainTimeout)
	defer ticker.Stop()
	for {
		select {
		case <-in.drained:
			return
		case <-ticker.C:
		}
		if in.fsm.stopped.Swap(true) && !in.fsm.applying.Load() {
			in.group.logger.Warn("raft stopped with unanswered proposals")
			return
		}
	}
}

// stopTransport stops all messages, and then releases the goroutines that are blocked by a disk error.
func (in *raftInstance) stopTransport() {
	in.transport.Stop()
	in.failure.unblock()
}

// repairRetryInterval is the interval at which other nodes are asked for an entry that is damaged on this
// node and must be applied.
const repairRetryInterval = 200 * time.Millisecond

// awaitRepair pauses after no node could provide an entry that is damaged here. Until it is repaired, this
// node neither applies nor acknowledges entries, and it hands over leadership if possible. awaitRepair
// returns false when the instance is closed, and after Node.CancelRepairs.
func (in *raftInstance) awaitRepair(cause error) bool {
	in.store.reportUnreadable(cause)
	return pause(repairRetryInterval, in.failure.unblocked) && !in.group.node.repairsCanceled.Load()
}

// snapshotLoop takes a snapshot whenever fsm requests one.
func (in *raftInstance) snapshotLoop() {
	for {
		select {
		case <-in.fsm.snapshotDue:
		case <-in.stop:
			return
		}
		err := in.await(context.Background(), func() raft.Future { return in.raft.Snapshot() })
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) || errors.Is(err, ErrNotReady) {
			continue
		}
		in.group.logger.Warn("snapshot failed", "error", err)
		if !pause(snapshotRetryInterval, in.stop) {
			return
		}
	}
}

// watchTransfer restarts the instance if Raft rejects all proposals because of a leadership transfer that
// never ends (hashicorp/raft issue 696).
func (in *raftInstance) watchTransfer(err error) {
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		in.transferBlockedSince.Store(nil)
		return
	}
	in.transferBlockedSince.CompareAndSwap(nil, new(time.Now()))
	if since := in.transferBlockedSince.Load(); since != nil && time.Since(*since) > 3*in.electionTimeout() {
		in.transferBlockedSince.Store(nil)
		in.group.restartInstance(in, "leadership transfer timed out")
	}
}
