package replication

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// watchLeadership receives leadership changes from Raft without delay, since Raft's main loop blocks until
// they are read.
func (in *raftInstance) watchLeadership() {
	for {
		select {
		case leading := <-in.notify:
			in.mu.Lock()
			in.leading, in.leadingSince = leading, time.Now()
			in.leadershipChanges++
			in.leaderTerm.Store(0)
			in.mu.Unlock()
			if leading {
				in.transport.ResetMatches()
			}
			select {
			case in.changed <- struct{}{}:
			default:
			}
		case <-in.stop:
			return
		}
	}
}

// isLeading reports whether Raft is the leader, and the number of leadership changes so far.
func (in *raftInstance) isLeading() (bool, uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.leading && !in.closing, in.leadershipChanges
}

// setLeader marks this node as the shard's leader in the given term, unless leadership has changed since.
func (in *raftInstance) setLeader(term, change uint64) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.leading || in.closing || in.leadershipChanges != change {
		return false
	}
	in.leaderTerm.Store(term)
	return true
}

// notifyStateMachine calls BecomeLeader and BecomeFollower, one at a time. Changes during a call are handled
// afterwards.
func (in *raftInstance) notifyStateMachine() {
	g := in.group
	reportedTerm := uint64(0) // the term passed to BecomeLeader, or 0
	follow := func() {
		if reportedTerm != 0 {
			g.logger.Info("no longer the leader", "term", reportedTerm)
			g.machine.BecomeFollower()
			reportedTerm = 0
		}
	}
	for {
		select {
		case <-in.changed:
		case <-in.stop:
			follow()
			return
		}
		for {
			if reportedTerm != 0 && in.leaderTerm.Load() != reportedTerm {
				follow()
			}
			leading, change := in.isLeading()
			if reportedTerm != 0 || !leading {
				break
			}
			if term, ok := in.awaitBarrier(); ok && in.setLeader(term, change) {
				reportedTerm = term
				g.logger.Info("leader", "term", term)
				g.machine.BecomeLeader(record.Term(term))
				in.servingTerm.Store(term)
			}
		}
	}
}

// awaitBarrier waits until all entries of previous terms are applied. It returns the term only if the barrier
// was certainly appended in it.
func (in *raftInstance) awaitBarrier() (uint64, bool) {
	before := in.raft.CurrentTerm()
	err := in.await(context.Background(), func() raft.Future { return in.raft.Barrier(0) })
	after := in.raft.CurrentTerm()
	if err != nil {
		// Leadership is lost, which notify will report, or a transfer is in progress.
		pause(in.group.node.config.HeartbeatTimeout/10, in.stop)
		return 0, false
	}
	return after, before == after && in.raft.State() == raft.Leader
}

// Leader returns the leader of the shard as known to this node.
func (g *Group) Leader() Leadership {
	in := g.currentInstance()
	if in == nil {
		return Leadership{Node: -1}
	}
	l := Leadership{Node: -1, Term: record.Term(in.raft.CurrentTerm())}
	if _, id := in.raft.LeaderWithID(); id != "" {
		if peer, err := transport.ParseServerID(id); err == nil {
			l.Node = peer.Node
		}
	}
	if local := in.leaderTerm.Load(); local != 0 {
		l.Node, l.Term, l.Local = g.node.config.Node, record.Term(local), true
	}
	return l
}

// startElection makes this node a candidate immediately, if it is a voter and a follower.
func (in *raftInstance) startElection() {
	if in.raft.State() == raft.Follower && in.isVoter() {
		in.transport.StartElection()
	}
}

func (in *raftInstance) isVoter() bool {
	self, _ := findMember(in.raft.GetConfiguration().Configuration().Servers, in.group.node.self())
	return self != nil && self.Suffrage == raft.Voter
}

// transferAfterReadError transfers leadership to another node because this one cannot read an entry that a
// follower needs. Raft would retry forever. The damaged entry is not changed, and this node continues as a
// follower.
func (in *raftInstance) transferAfterReadError(cause error) {
	g := in.group
	g.node.spawn(func() {
		g.logger.Error("cannot read an entry locally or from other nodes: transferring leadership", "error", cause)
		ctx, cancel := context.WithTimeout(g.node.ctx, transferTimeout)
		defer cancel()
		if err := g.TransferLeadership(ctx); err != nil {
			g.logger.Error("no other node can take over leadership: a follower stays behind until one returns", "error", err)
		}
	})
}
