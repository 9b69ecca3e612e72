package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// Group is a shard's Raft group on this node. It exists as soon as it is asked for, and runs once the cluster
// has been formed or joined. All methods may be called from any goroutine.
type Group struct {
	node          *Node
	number        record.Shard
	logger        *slog.Logger
	log           *log.Shard
	instance      atomic.Pointer[raftInstance] // nil while Raft is not running
	lifecycleLock chan struct{}                // used as a mutex; held while the instance is started, stopped or replaced

	// Set by open.
	machine   StateMachine
	stable    *log.StableStore
	snapshots *snapshotStore
	installer *snapshotInstaller

	proposeGate  chan struct{} // used as a mutex; held during a proposal and during the pause of a cut; guards lastProposal
	lastProposal *Proposal

	verifier  verifier
	retention retentionHolds

	fetchLock    chan struct{} // used as a mutex; guards fetchCursors
	fetchCursors map[int32]*fetchCursor
}

func newGroup(n *Node, number record.Shard) *Group {
	g := &Group{
		node: n, number: number, logger: n.config.Logger.With("shard", number), lifecycleLock: make(chan struct{}, 1),
		proposeGate: make(chan struct{}, 1),
		fetchLock:   make(chan struct{}, 1), fetchCursors: map[int32]*fetchCursor{}, retention: retentionHolds{holds: map[int32]retentionHold{}},
	}
	g.installer = newSnapshotInstaller(g)
	return g
}

func (g *Group) lock()   { g.lifecycleLock <- struct{}{} }
func (g *Group) unlock() { <-g.lifecycleLock }

// currentInstance returns the running instance, or nil.
func (g *Group) currentInstance() *raftInstance { return g.instance.Load() }

// open opens the group's files. It must be called before start.
func (g *Group) open(machine StateMachine) error {
	g.lock()
	defer g.unlock()
	config := &g.node.config
	dir := g.dir()
	for _, folder := range []string{config.FS.PathDir(dir), dir} {
		if err := fsync.Mkdir(config.FS, folder, private.DirMode); err != nil {
			return err
		}
	}
	g.log = config.Log.Shard(g.number)
	g.machine = machine
	var err error
	if g.stable, err = log.OpenStableStore(config.FS, config.FS.PathJoin(dir, stableName)); err != nil {
		return fmt.Errorf("open raft's term and vote of shard %d: %w", g.number, err)
	}
	config.Log.WatchStable(g.stable)
	g.snapshots, err = openSnapshotStore(config.FS, config.FS.PathJoin(dir, snapshotsName), g.logger, g.node.fatal)
	return err
}

// start restores the state machine if necessary and starts Raft. bootstrap is the initial configuration when
// the cluster has just been formed, and empty otherwise.
func (g *Group) start(bootstrap raft.Configuration) error {
	g.lock()
	defer g.unlock()
	err := g.markStarted()
	if err == nil {
		err = g.restoreTermFromLog()
	}
	if err == nil {
		g.retention.setIncompleteBelow(record.Index(g.snapshots.lastIndex))
		err = g.resumeInstall()
	}
	if err == nil {
		err = g.restore()
	}
	if err == nil {
		err = g.startInstance(bootstrap)
	}
	return err
}

// closeStable closes the stable store if it is open. The caller holds lifecycleLock.
func (g *Group) closeStable() error {
	if g.stable == nil {
		return nil
	}
	stable := g.stable
	g.stable = nil
	return stable.Close()
}

// dir returns the directory of the group's Raft state.
func (g *Group) dir() string {
	config := &g.node.config
	return config.FS.PathJoin(config.Dir, raftDir, fmt.Sprintf("shard-%03d", g.number))
}

// markStarted records that this directory contains Raft state, so that its absence is detected as data loss.
func (g *Group) markStarted() error {
	had, err := g.stable.GetUint64([]byte(keyStarted))
	if err == nil && had == 0 {
		err = g.stable.SetUint64([]byte(keyStarted), startedComplete)
	}
	if err != nil {
		return fmt.Errorf("mark shard %d as started: %w", g.number, err)
	}
	return nil
}

// restoreTermFromLog handles a stable store that is older than the log or the newest snapshot. It raises the
// term to theirs and marks the vote in that term as given, so that this node cannot vote twice.
func (g *Group) restoreTermFromLog() error {
	known := uint64(0)
	last, err := g.log.Info(g.log.Last())
	if err == nil {
		known = uint64(last.Term)
	} else if !errors.Is(err, log.ErrNotFound) { // the log may be empty
		return fmt.Errorf("read the newest term of shard %d: %w", g.number, err)
	}
	if meta := g.snapshots.newest(); meta != nil {
		known = max(known, meta.Term)
	}
	stable := newStableStore(g.stable, newFatalState(g.node.fatal))
	term, err := stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil || term >= known {
		return err
	}
	g.logger.Warn("raft's term is older than the log or the snapshot: this node votes from the next term on", "term", term, "known", known)
	vote := binary.LittleEndian.AppendUint64(nil, known)
	if err := g.stable.Set([]byte(keyVote), append(vote, "nobody"...)); err != nil {
		return fmt.Errorf("store the vote of shard %d: %w", g.number, err)
	}
	if err := g.stable.SetUint64([]byte(keyCurrentTerm), known); err != nil {
		return fmt.Errorf("store the term of shard %d: %w", g.number, err)
	}
	return nil
}

// startInstance starts a Raft instance. The caller holds lifecycleLock.
func (g *Group) startInstance(bootstrap raft.Configuration) error {
	in, err := g.newInstance(func(in *raftInstance) error { return in.bootstrap(bootstrap) })
	if err != nil {
		return err
	}
	g.instance.Store(in)
	return nil
}

// resumeInstall completes the installation of a snapshot that was interrupted by a crash. It must run before
// restore, which treats the entries in the log as final.
func (g *Group) resumeInstall() error {
	meta := g.snapshots.newest()
	if meta == nil {
		return nil
	}
	applied, ok, err := newStableStore(g.stable, newFatalState(g.node.fatal)).installState(meta)
	if err != nil || !ok {
		return err
	}
	s := &logStore{shard: g.log, snapshots: g.snapshots}
	return s.reconcileWithSnapshot(meta, applied)
}

// restore restores the state machine from the newest snapshot if it is behind it, or if an earlier restore
// was incomplete.
func (g *Group) restore() error {
	meta := g.snapshots.newest()
	if meta == nil {
		return g.markStateComplete()
	}
	if uint64(g.machine.Applied()) >= meta.Applied {
		complete, err := g.checkStateComplete()
		if err != nil {
			return err
		}
		if complete {
			return g.markStateComplete()
		}
	}
	g.logger.Info("restoring the state machine from a snapshot", "index", meta.Index, "applied", g.machine.Applied())
	start := time.Now()
	err := g.restoreFrom(meta)
	for log.IsDamage(err) && len(g.node.roster.otherNodes()) > 0 && time.Since(start) < g.node.Stretch(repairTimeout) && g.node.ctx.Err() == nil {
		g.logger.Warn("waiting for other nodes to replace damaged entries", "error", err)
		pause(repairRetryInterval, g.node.ctx.Done())
		err = g.restoreFrom(meta)
	}
	if err != nil {
		return err
	}
	return g.markStateComplete()
}

// repairTimeout limits how long a start waits for other nodes that can replace damaged entries.
const repairTimeout = time.Minute

// restoreFrom restores the state machine from a snapshot and the retained entries before it.
func (g *Group) restoreFrom(meta *snapshotMeta) error {
	_, state, err := g.snapshots.openRepairing(g.snapshots.path(meta.id()))
	if err != nil {
		return err
	}
	at := record.Index(meta.Index)
	err = g.machine.Restore(state, at, g.retainedEntries(at))
	if err = errors.Join(err, state.Close()); err != nil {
		return fmt.Errorf("restore shard %d from its snapshot at %d: %w", g.number, meta.Index, err)
	}
	return nil
}

// restartInstance replaces an instance that cannot continue.
func (g *Group) restartInstance(old *raftInstance, reason string) {
	g.node.spawn(func() { g.replaceInstance(old, reason, func(*raftInstance) error { return nil }) })
}

// replaceInstance closes an instance and starts the next one, unless it has been replaced already.
func (g *Group) replaceInstance(old *raftInstance, reason string, prepare func(*raftInstance) error) {
	g.lock()
	defer g.unlock()
	if g.currentInstance() != old {
		return
	}
	g.logger.Warn("restarting raft", "reason", reason)
	g.instance.Store(nil)
	old.close()
	if g.node.ctx.Err() != nil {
		return
	}
	in, err := g.newInstance(prepare)
	if err != nil {
		g.node.fatal(err)
		return
	}
	g.instance.Store(in)
}

// close stops the group permanently.
func (g *Group) close() error {
	if in := g.currentInstance(); in != nil && in.failure.err() != nil {
		in.stopTransport() // a running installation may hold a lock that this instance's goroutines need
	}
	g.installer.close()
	g.lock()
	defer g.unlock()
	if in := g.instance.Swap(nil); in != nil {
		in.close()
	}
	return g.closeStable()
}

// Ready returns nil if the group is running and this incarnation of the node is a voter. A follower
// must also know the leader's commit index, and a leader must have taken over. Otherwise it returns
// the reason. A node that is not a voter has not caught up, so no other node may be stopped yet.
func (g *Group) Ready() error {
	if in := g.currentInstance(); in != nil {
		member, _ := findMember(in.raft.GetConfiguration().Configuration().Servers, g.node.self())
		if member == nil || member.Suffrage != raft.Voter {
			if err := g.node.config.Log.CheckSpace(); err != nil {
				return fmt.Errorf("%w: %w: %w", members.ErrNoRoom, err, ErrNotReady)
			}
			return fmt.Errorf("shard %d: this node has no vote yet: %s: %w", g.number, cmp.Or(g.MissingVoters(), "it is catching up"), ErrNotReady)
		}
		if missing := g.MissingVoters(); missing != "" {
			return fmt.Errorf("shard %d has no leader: %s: %w", g.number, missing, ErrNotReady)
		}
		if _, known := in.transport.LeaderCommit(); !known && in.raft.State() == raft.Follower {
			return fmt.Errorf("shard %d: replication lag unknown, no leader yet: %w", g.number, ErrNotReady)
		}
		if in.raft.State() == raft.Leader && in.servingTerm.Load() != in.raft.CurrentTerm() {
			return fmt.Errorf("shard %d: this node is taking over as the leader: %w", g.number, ErrNotReady)
		}
		return nil
	}
	if _, formed := g.node.Cluster(); !formed {
		return fmt.Errorf("shard %d: the cluster is not formed yet: %w", g.number, ErrNotReady)
	}
	return fmt.Errorf("shard %d: %w", g.number, ErrNotReady)
}

// Barrier waits until all entries committed so far are applied on this node, which must be the leader.
func (g *Group) Barrier(ctx context.Context) error {
	in := g.currentInstance()
	return in.await(ctx, func() raft.Future { return in.raft.Barrier(0) })
}

// TransferLeadership transfers leadership to the connected voter with the most entries. On other nodes than
// the leader it does nothing. Raft gives up at the first failed call, and the first call over a connection
// that has just been closed always fails, so there are several attempts.
func (g *Group) TransferLeadership(ctx context.Context) error {
	return g.transferLeadership(ctx, func(in *raftInstance) raft.ServerID { return in.mostCaughtUpVoter() })
}

// TransferLeadershipTo is TransferLeadership to a certain node, which must be a connected voter and have nearly all entries.
func (g *Group) TransferLeadershipTo(ctx context.Context, node int32) error {
	return g.transferLeadership(ctx, func(in *raftInstance) raft.ServerID {
		for _, p := range g.node.endpoint.Peers() {
			if p.Node == node {
				return g.caughtUpVoter(in, &p)
			}
		}
		return ""
	})
}

func (g *Group) transferLeadership(ctx context.Context, successor func(*raftInstance) raft.ServerID) error {
	in := g.currentInstance()
	var err error
	for range transferAttempts {
		if in == nil || in.raft.State() != raft.Leader {
			return nil
		}
		id := successor(in)
		if id == "" {
			return fmt.Errorf("no follower is connected and has caught up: %w", ErrUnreachable)
		}
		err = in.await(ctx, func() raft.Future { return in.raft.LeadershipTransferToServer(id, raft.ServerAddress(id)) })
		if err == nil {
			return nil
		}
		if !pause(transferBackoff, ctx.Done()) {
			return err
		}
	}
	return err
}

const (
	// transferAttempts is the number of attempts of TransferLeadership.
	transferAttempts = 4
	// transferBackoff is the pause between attempts. It is longer than Raft's first retry interval, 10 ms.
	transferBackoff = 20 * time.Millisecond
)

// A transferTarget is a connected voter that has responded in this term.
type transferTarget struct {
	transport.Peer
	match      record.Index
	isCaughtUp bool
	reluctance int
}

// successors returns the best one first: it is nearly caught up, is the least reluctant, and has the most entries.
func (in *raftInstance) successors() (all []transferTarget) {
	g, voters := in.group, in.voters()
	for _, p := range g.node.endpoint.Peers() {
		if match := in.transport.Match(p.ServerID()); p.Connected && match > 0 && slices.Contains(voters, p.Peer) {
			all = append(all, transferTarget{p.Peer, match, g.isNearlyCaughtUp(in, p.Peer), g.node.reluctance(p.Node)})
		}
	}
	slices.SortStableFunc(all, func(a, b transferTarget) int {
		switch {
		case a.isCaughtUp == b.isCaughtUp:
			return cmp.Or(cmp.Compare(a.reluctance, b.reluctance), cmp.Compare(b.match, a.match))
		case a.isCaughtUp:
			return -1
		}
		return 1
	})
	return all
}

// mostCaughtUpVoter returns the best successor, or "". Raft might choose one that has not responded in this term.
func (in *raftInstance) mostCaughtUpVoter() raft.ServerID {
	if all := in.successors(); len(all) > 0 {
		return all[0].ServerID()
	}
	return ""
}

// Reelect makes the leader stand for election, which raises the term and keeps the shard on this node. It holds
// back proposals meanwhile, so that none has an unknown outcome.
func (g *Group) Reelect(ctx context.Context) {
	select {
	case g.proposeGate <- struct{}{}:
	case <-ctx.Done():
		return
	}
	defer func() { <-g.proposeGate }()
	in := g.currentInstance()
	if in == nil {
		return
	}
	term := in.leaderTerm.Load()
	if term == 0 || g.Barrier(ctx) != nil {
		return
	}
	in.transport.StartElection()
	for in.leaderTerm.Load() == term {
		if !pause(appliedPollInterval, ctx.Done()) {
			return
		}
	}
}

// Snapshot takes a snapshot, unless nothing has been applied since the last one.
func (g *Group) Snapshot() error {
	in := g.currentInstance()
	if meta := g.newestSnapshot(); in != nil && meta != nil && in.raft.AppliedIndex() <= meta.Index {
		return nil
	}
	err := in.await(context.Background(), func() raft.Future { return in.raft.Snapshot() })
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

// newestSnapshot returns the newest snapshot, or nil if there is none or the group is not running.
func (g *Group) newestSnapshot() *snapshotMeta {
	if g.currentInstance() == nil {
		return nil
	}
	return g.snapshots.newest()
}

// SnapshotIndex returns the index of the newest snapshot, or 0.
func (g *Group) SnapshotIndex() record.Index {
	if meta := g.snapshots.newest(); meta != nil {
		return record.Index(meta.Index)
	}
	return 0
}

// Compact tries to remove the group's entries from the segments up to the given number, so that the segments
// can be deleted. It takes a snapshot if necessary, and removes the entries that neither a restart nor a
// connected follower needs. Raft only does this after a number of entries, so an idle shard would keep its
// segments forever. Compact does nothing if the group has no entries in these segments.
func (g *Group) Compact(segment int64) error {
	in := g.currentInstance()
	if in == nil || g.log.LastUpTo(segment) == 0 {
		return nil
	}
	if err := g.Snapshot(); err != nil {
		return fmt.Errorf("compact shard %d: %w", g.number, err)
	}
	return in.store.compact(segment)
}

// Status is the state of a group, for metrics.
type Status struct {
	Role              Role
	Term              record.Term
	First             record.Index // first index of the Raft log
	Last              record.Index
	Commit            record.Index // commit index, limited to what is durable on this node
	LeaderCommit      record.Index // highest commit index received from a leader; this node may not have all these entries yet
	Applied           record.Index
	Snapshot          record.Index // index of the newest snapshot
	LastContact       time.Time    // when a follower last heard from its leader
	LeadershipChanges uint64       // how often this node has gained or lost leadership
	Followers         []Follower   // only on the leader
}

// Follower is the leader's view of another member.
type Follower struct {
	Node  int32
	Voter bool
	Match record.Index // highest index known to be replicated
	Lag   uint64       // in entries
	// Delay is 0 if it has all committed entries, and otherwise the time since it had. That is UnknownDelay
	// if it was before this leadership.
	Delay time.Duration

	// When it last acknowledged an append, and last had all committed entries; zero if not in this leadership.
	LastAppend, LastCaughtUp time.Time
}

// UnknownDelay is longer than every known one.
const UnknownDelay = time.Duration(math.MaxInt64)

// HasApplied reports whether the state machine has all commands up to an entry. Status.Applied may stay
// below it, because the state machine does not get the entries that begin a term.
func (g *Group) HasApplied(entry record.Index) bool {
	status := g.Status()
	// A snapshot may end with such entries, and the log then no longer has them.
	for ; entry > max(status.Applied, status.Snapshot); entry-- {
		if info, err := g.log.Info(entry); err != nil || raft.LogType(info.Kind) == raft.LogCommand {
			return false
		}
	}
	return true
}

// Status returns the current state of the group.
func (g *Group) Status() Status {
	in := g.currentInstance()
	if in == nil {
		return Status{Role: RoleStopped}
	}
	s := Status{
		Role:        role(in.raft.State()),
		Term:        record.Term(in.raft.CurrentTerm()),
		First:       g.log.First(),
		Last:        record.Index(in.raft.LastIndex()),
		Commit:      in.store.durableCommit(record.Index(in.raft.CommitIndex())),
		Applied:     record.Index(in.fsm.applied.Load()),
		LastContact: in.raft.LastContact(),
	}
	_, s.LeadershipChanges = in.isLeading()
	s.LeaderCommit, _ = in.transport.LeaderCommit()
	if meta := g.snapshots.newest(); meta != nil {
		s.Snapshot = record.Index(meta.Index)
	}
	if s.Role != RoleLeader {
		return s
	}
	self := g.node.self().ServerID()
	for _, server := range in.raft.GetConfiguration().Configuration().Servers {
		peer, err := transport.ParseServerID(server.ID)
		if err != nil || server.ID == self {
			continue
		}
		p := in.transport.Progress(server.ID)
		f := Follower{Node: peer.Node, Voter: server.Suffrage == raft.Voter, Match: p.Match, LastAppend: p.LastAppend, LastCaughtUp: p.LastCaughtUp}
		f.Lag = uint64(s.Last - min(f.Match, s.Last))
		switch {
		case f.LastCaughtUp.IsZero():
			f.Delay = UnknownDelay
		case f.Match < s.Commit:
			f.Delay = time.Since(f.LastCaughtUp)
		}
		s.Followers = append(s.Followers, f)
	}
	return s
}

func role(state raft.RaftState) Role {
	switch state {
	case raft.Follower:
		return RoleFollower
	case raft.Candidate:
		return RoleCandidate
	case raft.Leader:
		return RoleLeader
	case raft.Shutdown:
		return RoleStopped
	}
	return RoleStopped
}
