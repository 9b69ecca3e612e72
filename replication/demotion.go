package replication

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A node that fails after its first vote and before its join is complete loses its votes again.
//
// Raft cannot do that for the second node of a cluster, since the first one has no majority without
// it. The first node therefore appends the configuration to its own log, in a new term. That is safe
// if it was the only voter in the term of its last entry, and has added no more than one since:
//
//   - Every commit has needed this node, so its log has all committed entries.
//   - A later leader changes no members before it has committed an entry of its own term, which would
//     be in this log. Every election therefore still needs this node, so the new term has no leader,
//     and the other node's log is too old for a later one.

// demotionDelay is how long a node whose join is not complete may fail before it loses its votes.
const demotionDelay = 3 * time.Second

// demoteFailed takes the votes of the joiners that have failed for long enough.
func (m *Membership) demoteFailed() {
	earlier := m.failing
	m.failing = map[int32]time.Time{}
	for _, p := range m.endpoint.Peers() {
		if !m.mayDemote(p.Node) || m.confirmsCaughtUp(p.Peer) {
			continue
		}
		if m.failing[p.Node] = earlier[p.Node]; m.failing[p.Node].IsZero() {
			m.failing[p.Node] = time.Now()
		}
		if time.Since(m.failing[p.Node]) >= m.demoteAfter {
			// The metadata comes last, because it may then commit the end of the join.
			for _, g := range slices.Backward(m.groups.allGroups()) {
				m.demote(g, p.Node)
			}
		}
	}
}

// mayDemote reports whether a node has a vote although it is joining or leaving. A node that was added
// to the configured peers can get a vote before the registry lists it.
func (m *Membership) mayDemote(node int32) bool {
	state := m.roster.Registry().Find(node).State
	return !state.Votes() && (state != "" || m.roster.HasGrown()) && m.hasAnyVote(node)
}

// neededJoiner returns a failed node that should lose its vote, if a shard of two voters has no safe way to
// take it. Otherwise it returns 0, and also if there is a third node, which may have newer records than this one.
func (m *Membership) neededJoiner() (joiner int32) {
	others := m.roster.otherNodes()
	for _, g := range m.groups.allGroups() {
		in := g.currentInstance()
		if in == nil {
			continue
		}
		voters := in.voters()
		for _, voter := range voters {
			if voter.Node != m.self.Node && !slices.Contains(others, voter.Node) {
				others = append(others, voter.Node)
			}
		}
		at := slices.Index(voters, m.self)
		if len(voters) == 2 && at >= 0 && g.MissingVoters() != "" && !in.endsInSoleTerm() && m.mayDemote(voters[1-at].Node) {
			joiner = voters[1-at].Node
		}
	}
	if len(others) > 1 {
		return 0
	}
	return joiner
}

func (m *Membership) demote(g *Group, node int32) {
	in := g.currentInstance()
	if in == nil {
		return
	}
	voters := in.voters()
	at := slices.IndexFunc(voters, func(p transport.Peer) bool { return p.Node == node })
	if at < 0 {
		return
	}
	id := voters[at].ServerID()
	staying := slices.DeleteFunc(in.servers(), func(s raft.Server) bool { return s.ID == id })
	switch {
	case len(voters) == 2 && in.endsInSoleTerm():
		g.replaceInstance(in, fmt.Sprintf("node %d has failed while it joined, and loses its vote", node), (*raftInstance).becomeSoleVoter)
	case in.leaderTerm.Load() != 0 && m.roster.Registry().State(node) == members.Joining && m.hasQuorum(staying):
		g.changeMembership(in, "take the vote of a node that has failed while it joined", voters[at], func() raft.IndexFuture {
			return in.raft.DemoteVoter(id, 0, membershipTimeout)
		})
	}
}

// recordSoleTerm stores the leader's term before it adds a second voter, and 0 before it adds a third.
func (g *Group) recordSoleTerm(in *raftInstance) error {
	term := in.leaderTerm.Load()
	if len(in.voters()) > 1 {
		term = 0
	}
	g.lock()
	defer g.unlock()
	if g.currentInstance() != in { // A closed instance adds no voter.
		return nil
	}
	return in.store.stable.SetUint64([]byte(keySoleTerm), term)
}

// lastEntry returns the index and the term of the last entry in the log or the snapshot.
func (g *Group) lastEntry() (index, term uint64) {
	index, term = g.snapshots.lastEntry()
	if info, err := g.log.Info(g.log.Last()); err == nil && info.Index > record.Index(index) {
		return uint64(info.Index), uint64(info.Term)
	}
	return index, term
}

func (in *raftInstance) endsInSoleTerm() bool {
	_, term := in.group.lastEntry()
	sole, err := in.store.stable.GetUint64([]byte(keySoleTerm))
	return err == nil && sole != 0 && term == sole
}

// becomeSoleVoter runs before Raft starts, when no entry can arrive any more.
func (in *raftInstance) becomeSoleVoter() error {
	term, err := in.store.stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil || !in.endsInSoleTerm() {
		return err
	}
	if err := in.store.stable.SetUint64([]byte(keyCurrentTerm), term+1); err != nil {
		return err
	}
	last, _ := in.group.lastEntry()
	self := in.group.node.self().ServerID()
	alone := raft.Configuration{Servers: []raft.Server{{ID: self, Address: raft.ServerAddress(self)}}}
	return in.store.StoreLog(&raft.Log{Index: last + 1, Term: term + 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(alone)})
}
