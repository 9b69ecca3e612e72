package replication

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/replication/transport"
)

// balanceDelay is how long the imbalance must last. A node that has just returned may fail again.
const balanceDelay = 30 * time.Second

// balancer distributes the leaders of the data shards evenly. A node that was down leads no shards when it
// returns, so without the balancer, a rolling restart would leave all leaders on one node. A node only
// transfers leadership to a node that leads at least two shards fewer, and only one shard at a time, so that
// leaders do not move back and forth.
type balancer struct {
	node  *Node
	since time.Time // when the imbalance was first seen; zero if there is none
}

// rebalance transfers the leadership of one shard if the imbalance has lasted long enough.
func (b *balancer) rebalance() {
	shard, to := b.transferCandidate()
	switch {
	case shard == nil:
		b.since = time.Time{}
	case b.since.IsZero():
		b.since = time.Now()
	case time.Since(b.since) >= balanceDelay:
		b.since = time.Time{}
		ctx, cancel := context.WithTimeout(b.node.ctx, transferTimeout)
		defer cancel()
		in := shard.currentInstance()
		id := to.ServerID()
		err := in.await(ctx, func() raft.Future { return in.raft.LeadershipTransferToServer(id, raft.ServerAddress(id)) })
		shard.logger.Info("transfer leadership to balance the shards", "node", to.Node, "error", err)
	}
}

// transferCandidate returns a data shard led by this node, and a connected, caught-up voter that leads at
// least two shards fewer. It returns nil if there is none, or if the leader of any shard is unknown.
func (b *balancer) transferCandidate() (*Group, transport.Peer) {
	leads := map[int32]int{}
	var own []*Group
	for _, g := range b.node.allGroups() {
		if g.number == 0 { // shard 0 causes little load
			continue
		}
		leader := g.Leader()
		if leader.Node < 0 {
			return nil, transport.Peer{}
		}
		leads[leader.Node]++
		if leader.Local {
			own = append(own, g)
		}
	}
	for _, p := range b.node.endpoint.Peers() {
		if !p.Connected || b.node.reluctance(p.Node) > 0 || leads[p.Node]+2 > len(own) {
			continue
		}
		for _, g := range own {
			in := g.currentInstance()
			if in == nil {
				continue
			}
			if g.caughtUpVoter(in, &p) != "" {
				return g, p.Peer
			}
		}
	}
	return nil, transport.Peer{}
}

// caughtUpVoter returns the id of a connected voter that has nearly all entries, "" for any other node.
func (g *Group) caughtUpVoter(in *raftInstance, p *transport.PeerStatus) raft.ServerID {
	member, _ := findMember(in.raft.GetConfiguration().Configuration().Servers, p.Peer)
	if !p.Connected || member == nil || member.Suffrage != raft.Voter || !g.isNearlyCaughtUp(in, member.ID) {
		return ""
	}
	return member.ID
}
