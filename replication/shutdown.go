package replication

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	// shutdownTimeout limits how long an orderly shutdown waits for other nodes.
	shutdownTimeout = time.Second
	// followerTimeout is the part of it for which a leader waits for followers beyond the majority. One of them may hang.
	followerTimeout = 50 * time.Millisecond
	// appliedPollInterval is the interval at which the applied index is checked.
	appliedPollInterval = 5 * time.Millisecond
)

// CancelRepairs prepares for Close: a shard that waits for the repair of an entry stops applying, so that the
// proposals and snapshots behind that entry fail instead of blocking their callers.
func (n *Node) CancelRepairs() { n.repairsCanceled.Store(true) }

// HandOverLeadership transfers leadership to other nodes if possible. It then waits until the entries in the
// log are known to be committed and are applied, because Replay only includes applied entries. Close calls it.
func (n *Node) HandOverLeadership() {
	n.preference.retiring.Store(true)
	if len(n.roster.otherNodes()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, shutdownTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, g := range n.allGroups() {
		in := g.currentInstance()
		if in == nil || in.failure.err() != nil {
			continue
		}
		all.Go(func() {
			last := in.lastUnappliedUpTo(g.log.Last())
			if err := in.transferOnShutdown(ctx); err != nil {
				g.logger.Debug("leadership was not transferred", "error", err)
			}
			in.awaitApplied(ctx, last)
		})
	}
	all.Wait()
}

// transferOnShutdown sends the final commit index to the followers and transfers leadership to one of them.
// The barrier is needed because followers learn that an entry is committed from a later message. The new
// leader may itself be the last node to stop.
func (in *raftInstance) transferOnShutdown(ctx context.Context) error {
	if in.raft.State() != raft.Leader || in.mostCaughtUpVoter() == "" {
		return nil
	}
	barrier := record.Index(in.raft.LastIndex()) + 1
	if err := in.group.Barrier(ctx); err != nil {
		return err
	}
	in.awaitFollowers(ctx, barrier)
	return in.group.TransferLeadership(ctx)
}

// awaitFollowers waits briefly until all connected voters that keep up have an entry. The barrier only waits for a
// majority, and once the successor has asked for votes, the others reject this leader's messages.
func (in *raftInstance) awaitFollowers(ctx context.Context, entry record.Index) {
	ctx, cancel := context.WithTimeout(ctx, followerTimeout)
	defer cancel()
	lacksEntry := func(f transferTarget) bool { return f.isCaughtUp && f.match < entry }
	for slices.ContainsFunc(in.successors(), lacksEntry) {
		if !pause(appliedPollInterval, ctx.Done()) {
			return
		}
	}
}

// awaitApplied waits until the state machine has applied the given entry, or no leader could confirm that it is
// committed. An idle leader sends its commit index only after one to two times CommitTimeout.
func (in *raftInstance) awaitApplied(ctx context.Context, last record.Index) {
	ticker := time.NewTicker(appliedPollInterval)
	defer ticker.Stop()
	for in.failure.err() == nil && record.Index(in.fsm.applied.Load()) < last && in.mayStillApply(last) {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// mayStillApply reports whether the entry is committed, or may be reported as committed by this node, a
// connected leader, or one that the connected voters can elect.
func (in *raftInstance) mayStillApply(last record.Index) bool {
	if in.raft.State() == raft.Leader || record.Index(in.raft.CommitIndex()) >= last {
		return true
	}
	node := in.group.node
	_, leader := in.raft.LeaderWithID()
	return slices.ContainsFunc(node.endpoint.Peers(), func(p transport.PeerStatus) bool {
		return p.Connected && p.ServerID() == leader
	}) || node.membership.hasQuorum(in.raft.GetConfiguration().Configuration().Servers)
}

// lastUnappliedUpTo returns the last entry up to an index that Raft will still pass to the state machine, or 0.
// Raft only passes on commands and configurations.
func (in *raftInstance) lastUnappliedUpTo(last record.Index) record.Index {
	shard, applied := in.group.log, record.Index(in.fsm.applied.Load())
	for i := last; i > applied; i-- {
		info, err := shard.Info(i)
		if err != nil { // compacted in the meantime, so it was applied
			return 0
		}
		if kind := raft.LogType(info.Kind); kind == raft.LogCommand || kind == raft.LogConfiguration {
			return i
		}
	}
	return 0
}
