package replication

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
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
	// minConfirmationBackoff is the first pause before a voter is asked again whether the leader is gone.
	minConfirmationBackoff = 5 * time.Millisecond
)

// onLeaderDisconnected is called when a node's address refuses connections. If that node was the leader, this
// node schedules an election instead of waiting for the heartbeat timeout. A tunnel or a firewall may refuse
// only this node's connections, and the election skips the pre-vote, so a majority must confirm the loss.
func (g *Group) onLeaderDisconnected(node int32) {
	in := g.currentInstance()
	if in == nil {
		return
	}
	suspect, ok := leaderContact{in: in}.newSuspicion()
	if !ok || suspect.leader.Node != node {
		return
	}
	noticed := time.Now()
	g.node.spawn(func() {
		// In a later term, another node is a candidate already. This node must still take its turn if that one loses.
		if isGone := suspect.awaitMajority(); isGone || in.raft.CurrentTerm() != suspect.term {
			delay := max(0, minCandidacyDelay-time.Since(noticed)) + time.Duration(g.node.candidacyOrder(node))*in.candidacyDelay()
			in.startElectionAfter(delay, suspect.leader.ServerID(), func() bool { return isGone })
		}
	})
}

// awaitMajority reports whether a majority confirms that the leader is gone. It asks each voter repeatedly,
// because that one may notice it later. It gives up in a new term, and after a heartbeat timeout, when the
// detector for silent leaders takes over.
func (suspect *suspectedLeader) awaitMajority() bool {
	w := suspect.in.group.node.leaderWatch
	ctx, cancel := context.WithTimeout(w.node.ctx, w.detector.timeout)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()
	confirmed := make(chan struct{}, len(suspect.voters))
	for _, peer := range suspect.voters {
		calls.Go(func() {
			for backoff := minConfirmationBackoff; suspect.in.raft.CurrentTerm() == suspect.term; backoff = min(2*backoff, candidacyInterval/2) {
				if silences, err := w.queryVoter(ctx, peer, []*suspectedLeader{suspect}); err == nil && silences[0] >= w.detector.timeout {
					confirmed <- struct{}{}
					return
				}
				if !pause(backoff, ctx.Done()) {
					return
				}
			}
			cancel()
		})
	}
	for range suspect.needed - suspect.confirmations {
		select {
		case <-confirmed:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// isLeaderRefusing reports whether the address of the leader that this node follows refuses its connections.
func (in *raftInstance) isLeaderRefusing() bool {
	_, id := in.raft.LeaderWithID()
	return slices.ContainsFunc(in.group.node.endpoint.Peers(), func(p transport.PeerStatus) bool {
		return p.ServerID() == id && !p.Connected && errors.Is(p.Err, syscall.ECONNREFUSED)
	})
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
