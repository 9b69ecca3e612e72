package replication

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	membershipInterval = 500 * time.Millisecond
	membershipTimeout  = 5 * time.Second
	// maxVoterLag is the number of entries that a new member may lack when it becomes a voter.
	maxVoterLag = 64
	// maxVoterDelay is how far, beyond its round trip, a member may be behind instead. Under load, more than
	// maxVoterLag entries are on their way to a distant node at all times.
	maxVoterDelay = 500 * time.Millisecond
)

// wakeMembership triggers runMembership.
func (n *Node) wakeMembership() {
	select {
	case n.membershipSignal <- struct{}{}:
	default:
	}
}

// runMembership adopts new registries, and keeps the members of the groups that this node leads equal to the
// cluster's nodes and their current incarnations. It also runs the leader balancer and logs missing leaders.
// It runs until the node is closed.
func (n *Node) runMembership() {
	n.balancer.start()
	leaderless := leaderlessMonitor{node: n}
	demotions, advice := demoter{node: n}, adviser{node: n}
	timer := time.NewTimer(membershipInterval)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-n.membershipSignal:
		case <-n.ctx.Done():
			return
		}
		if err := n.adoptRegistry(); err != nil && n.ctx.Err() == nil {
			n.config.Fatal(err)
			return
		}
		if n.config.Listen == "" { // No node can join, so only a recovery offers a registry.
			continue
		}
		timer.Reset(membershipInterval)
		advice.check()
		if !n.currentIdentity().isFormed() {
			continue
		}
		if n.Group(record.Metadata).Leader().Node < 0 { // The leader may be a node that this one does not know.
			n.exchangeRegistryWithAll()
		}
		demotions.check()
		var led []*raftInstance
		for _, g := range n.allGroups() {
			if in := g.currentInstance(); in != nil && in.leaderTerm.Load() != 0 && !g.handOver(in) {
				g.removeLeaving(in)
				led = append(led, in)
			}
		}
		n.reconcileMembers(led)
		n.balancer.rebalance()
		leaderless.check()
	}
}

// reconcileMembers makes at most one change per connected peer in each of the given groups.
func (n *Node) reconcileMembers(led []*raftInstance) {
	for _, p := range n.endpoint.Peers() {
		if !p.Connected || p.Incarnation == [16]byte{} || n.Registry().State(p.Node).IsGoing() {
			continue
		}
		promotable := n.isPromotable(p.Peer)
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
