package replication

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/replication/transport"
)

const (
	// minCandidacyDelay is the pause between the loss of the connection to a leader and the first election. A
	// leader that was shut down in an orderly way has already chosen a successor, which must not be
	// disturbed.
	minCandidacyDelay = 25 * time.Millisecond
	// candidacyInterval is the delay between the candidates that take turns. All nodes detect the failure at
	// about the same time, so the delay must be longer than it takes a candidate to store its term and vote
	// on a busy disk. Only then do the others hear of it.
	candidacyInterval = 100 * time.Millisecond
)

// onLeaderDisconnected is called when a node's address refuses connections. If that node was the leader, this
// node schedules an election instead of waiting for the heartbeat timeout.
func (g *Group) onLeaderDisconnected(node int32) {
	in := g.currentInstance()
	if in == nil || in.raft.State() != raft.Follower {
		return
	}
	_, leaderID := in.raft.LeaderWithID()
	if peer, err := transport.ParseServerID(leaderID); leaderID == "" || err != nil || peer.Node != node {
		return
	}
	in.startElectionAfter(minCandidacyDelay+time.Duration(g.node.candidacyOrder(node))*in.candidacyDelay(), leaderID, func() bool { return true })
}

// onLeaderSilent is called when a majority has not heard from the leader for a heartbeat timeout. There can
// be no successor yet, so no minimum delay is needed.
func (in *raftInstance) onLeaderSilent(suspect *suspectedLeader) {
	in.startElectionAfter(time.Duration(in.group.node.candidacyOrder(suspect.leader.Node))*in.candidacyDelay(), suspect.leader.ServerID(), suspect.isSilent)
}

// startElectionAfter starts an election after a delay, if the failed leader has not been replaced and isGone
// still returns true, or if another node has become a candidate and this node did not vote for it.
func (in *raftInstance) startElectionAfter(delay time.Duration, failed raft.ServerID, isGone func() bool) {
	term := in.raft.CurrentTerm()
	time.AfterFunc(delay, func() {
		if in.group.currentInstance() != in || !in.isVoter() {
			return
		}
		_, leader := in.raft.LeaderWithID()
		now := in.raft.CurrentTerm()
		switch {
		case leader == "" && now == term && in.raft.State() == raft.Follower:
			// Another node is a candidate, and its term is being stored here. Check later whether it got this
			// node's vote.
			in.startElectionAfter(in.candidacyDelay(), failed, isGone)
		case leader == failed && isGone(), leader == "" && !in.store.stable.hasVoted(now):
			in.startElection() // the other candidate's log was behind, or there was none
		}
	})
}
