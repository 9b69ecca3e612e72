package replication

import (
	"sync/atomic"
	"time"
)

// The duration of an election depends on the disks. The candidate stores the new term and its own vote, then
// each voter does the same, and each of these four writes takes two syncs. With a timeout shorter than that,
// elections would be restarted forever and the cluster would have no leader. The election timeout therefore
// adapts to the measured sync latency; the heartbeat timeout does not, since heartbeats do not wait for a
// disk.
const (
	// syncsPerElection is the minimum election timeout as a multiple of this node's typical sync latency.
	syncsPerElection = 10
	// voteTimeoutFactor is the minimum election timeout as a multiple of the slowest vote, which reflects the
	// other nodes' disks.
	voteTimeoutFactor = 2
	// syncsBeforeCandidacy is the number of syncs, including a margin, before other nodes hear of a new
	// candidate.
	syncsBeforeCandidacy = 5
	// syncsBeforeStall is the number of syncs an entry may wait before the disk counts as stalled instead of
	// slow.
	syncsBeforeStall = 4
	// Raft's timeout is only updated when it changes by more than 1/minTimeoutChange.
	minTimeoutChange = 4
)

// slowestVote is the longest response time of a vote request since the last leader, in nanoseconds.
type slowestVote struct{ atomic.Int64 }

func (v *slowestVote) observe(elapsed time.Duration) {
	for {
		before := v.Load()
		if int64(elapsed) <= before || v.CompareAndSwap(before, int64(elapsed)) {
			return
		}
	}
}

// electionTimeout returns the current election timeout. With fast disks, it is the heartbeat timeout.
func (in *raftInstance) electionTimeout() time.Duration {
	config := &in.group.node.config
	return max(config.HeartbeatTimeout, syncsPerElection*config.Log.TypicalSync(), voteTimeoutFactor*time.Duration(in.slowestVote.Load()))
}

// updateElectionTimeout passes the current election timeout to Raft. It is called several times per second.
func (in *raftInstance) updateElectionTimeout() {
	if leader, _ := in.raft.LeaderWithID(); leader != "" {
		in.slowestVote.Store(0)
	}
	config := in.raft.ReloadableConfig()
	before, now := config.ElectionTimeout, in.electionTimeout()
	if now == before || now != in.group.node.config.HeartbeatTimeout && (now-before).Abs() < before/minTimeoutChange {
		return
	}
	config.ElectionTimeout = now
	if err := in.raft.ReloadConfig(config); err != nil {
		in.group.logger.Warn("adapt the election timeout to the disk", "timeout", now, "error", err)
	}
}

// candidacyDelay returns the delay between the candidates that take turns after a leader has failed.
func (in *raftInstance) candidacyDelay() time.Duration {
	n := in.group.node
	return candidacyInterval + syncsBeforeCandidacy*n.config.Log.TypicalSync() + n.endpoint.LongestRoundTrip()
}

// startedElectionIn reports whether this node recently started an election in the given term or a later one. With slow
// disks, other nodes hear of the candidate only after it has stored the term. If Raft granted them a pre-vote
// in the meantime, both nodes would vote for themselves. The effect is limited to the duration of an
// election, so that a lost election does not block other candidates.
func (s *logStore) startedElectionIn(term uint64) bool {
	if s.stable.startingTerm.Load() < term {
		return false
	}
	since := s.stable.startingSince.Load()
	return since != nil && time.Since(*since) < syncsPerElection*s.log.TypicalSync()
}
