package replication

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	membershipTimeout = 5 * time.Second
	// maxVoterLag is the number of entries that a new member may lack when it becomes a voter.
	maxVoterLag = 64
	// maxVoterDelay is how far, beyond its round trip, a member may be behind instead. Under load, more than
	// maxVoterLag entries are on their way to a distant node at all times.
	maxVoterDelay = 500 * time.Millisecond
)

// A Membership keeps the members of the shards' Raft groups equal to the roster's nodes in their current
// incarnations. Each leader changes its own group, one step at a time (promotion.go, demotion.go, removal.go).
// It needs no lock: Raft has the members, and only Node.runUpkeep changes them.
type Membership struct {
	*host
	roster      *Roster
	groups      shardGroups
	checkSpace  func() error  // returns an error while this node's disk is too full for a vote
	demoteAfter time.Duration // demotionDelay, adapted to the heartbeat timeout

	// failing says since when each joiner has failed. It has only those that failed at the last check, and
	// belongs to demoteFailed.
	failing map[int32]time.Time
}

// reconcileMembers makes at most one change per connected peer in each of the given groups.
func (m *Membership) reconcileMembers(led []*raftInstance) {
	for _, p := range m.endpoint.Peers() {
		if !p.Connected || p.Incarnation == [16]byte{} || m.roster.Registry().State(p.Node).IsGoing() {
			continue
		}
		promotable := m.isPromotable(p.Peer)
		for _, in := range led {
			in.group.reconcileMember(in, p.Peer, promotable)
		}
	}
}

// reconcileMember takes the next step for a new incarnation of a node. It is added as a non-voter,
// catches up, replaces the old incarnation, and becomes a voter.
func (g *Group) reconcileMember(in *raftInstance, peer transport.Peer, promotable bool) {
	switch member, old := findMember(in.servers(), peer); {
	case member == nil:
		g.changeMembership(in, "add a node without a vote", peer, func() raft.IndexFuture {
			return in.raft.AddNonvoter(peer.ServerID(), raft.ServerAddress(peer.ServerID()), 0, membershipTimeout)
		})
	case old != nil && (member.Suffrage == raft.Voter || promotable):
		g.changeMembership(in, "remove a node's former incarnation", *old, func() raft.IndexFuture {
			return in.raft.RemoveServer(old.ServerID(), 0, membershipTimeout)
		})
	case member.Suffrage != raft.Voter && promotable:
		g.promote(in, peer)
	}
}

// findMember returns the server of the given peer, and another incarnation of the same node, if they are
// members.
func findMember(servers []raft.Server, peer transport.Peer) (member *raft.Server, old *transport.Peer) {
	for i := range servers {
		other, err := transport.ParseServerID(servers[i].ID)
		switch {
		case err != nil || other.Node != peer.Node:
		case other == peer:
			member = &servers[i]
		default:
			old = &other
		}
	}
	return member, old
}

// isNearlyCaughtUp reports whether a node lacks at most maxVoterLag entries, or had all committed ones a moment ago.
func (g *Group) isNearlyCaughtUp(in *raftInstance, peer transport.Peer) bool {
	p, last := in.transport.Progress(peer.ServerID()), record.Index(in.raft.LastIndex())
	return p.Match > 0 && (p.Match+maxVoterLag >= last || time.Since(p.LastCaughtUp) < maxVoterDelay+g.node.endpoint.RoundTrip(peer.Node))
}

func (g *Group) changeMembership(in *raftInstance, what string, peer transport.Peer, start func() raft.IndexFuture) {
	ctx, cancel := context.WithTimeout(g.node.ctx, membershipTimeout)
	defer cancel()
	g.logger.Info(what, "node", peer.Node, "server", peer.ServerID())
	if err := in.await(ctx, func() raft.Future { return start() }); err != nil && g.node.ctx.Err() == nil {
		g.logger.Warn(what, "node", peer.Node, "error", err)
	}
}
