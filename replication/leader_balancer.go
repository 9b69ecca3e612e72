package replication

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/replication/transport"
)

const (
	// balanceDelay is how long the imbalance must last. A node that has just returned may fail again.
	balanceDelay = 30 * time.Second
	// loadPeriod is the time over which a node's load is averaged.
	loadPeriod = 15 * time.Second
	// calmDelay is how long all nodes must be calm before the leaders gather. Each move interrupts clients.
	calmDelay = 10 * time.Minute
	// calmLoad bounds the sum of their loads, so that the node that gets all leaders is not busy afterwards.
	calmLoad = 0.75
)

// balancer keeps the leaders of the data shards together until their node is busy, and then distributes them.
// Leaders on one node share requests, messages and syncs, which halves the cost of small writes.
//
// A busy node only transfers leadership to a node that leads at least two shards fewer, and only one shard at
// a time, so that leaders do not move back and forth.
type balancer struct {
	node    *Node
	calm    atomic.Bool // the load has been low for calmDelay; other nodes ask for it
	spreads atomic.Bool // set by SpreadLeaders

	// The fields below belong to runUpkeep.
	since    time.Time // when the imbalance was first seen; zero if there is none
	measured time.Time // when the load was last measured
	restless time.Time // when the load was last too high for a calm node
}

// start begins the first period of measuring. A node that has just started is not calm.
func (b *balancer) start() { b.measured, b.restless = time.Now(), time.Now() }

// rebalance transfers the leadership of at most one shard.
func (b *balancer) rebalance() {
	n := b.node
	leads, own := b.leaders()
	shard, to := b.transferCandidate(own, func(node int32) bool { return leads[node]+2 <= len(own) })
	switch {
	case shard == nil:
		b.since = time.Time{}
	case b.since.IsZero():
		b.since = time.Now()
	}
	if n.config.Load != nil {
		if time.Since(b.measured) < loadPeriod {
			return
		}
		if !b.measureLoad() {
			b.gather(leads, own)
			return
		}
	}
	if shard != nil && time.Since(b.since) >= balanceDelay {
		b.since = time.Time{}
		b.transfer(shard, to, "transfer leadership to balance the shards")
	}
}

// measureLoad reports whether the node is busy.
func (b *balancer) measureLoad() bool {
	n := b.node
	load := n.config.Load()
	if b.spreads.Load() {
		load = 1
	}
	if b.measured = time.Now(); load*float64(len(n.roster.Nodes())) > calmLoad {
		b.restless = b.measured
	}
	b.calm.Store(time.Since(b.restless) >= calmDelay)
	return load >= 1
}

// SpreadLeaders makes this node act as a busy one until it stops, so that the leaders do not gather.
func (n *Node) SpreadLeaders() {
	n.balancer.spreads.Store(true)
	n.balancer.calm.Store(false)
}

// gather moves a shard to the node that leads the most, if all nodes are calm.
func (b *balancer) gather(leads map[int32]int, own []*Group) {
	n := b.node
	if !b.calm.Load() {
		return
	}
	home := slices.MaxFunc(n.roster.Nodes(), func(a, b int32) int { return cmp.Or(leads[a]-leads[b], cmp.Compare(b, a)) })
	shard, to := b.transferCandidate(own, func(node int32) bool { return node == home })
	if shard == nil {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, transferTimeout)
	defer cancel()
	for _, p := range n.endpoint.Peers() {
		if calm, err := n.endpoint.CallControl(ctx, p.Peer, kinds.CallCalm, nil); err != nil || len(calm) == 0 {
			return
		}
	}
	b.transfer(shard, to, "transfer leadership to gather the leaders of a calm cluster")
}

// handleCalm responds with one byte if the node is calm, and with none otherwise.
func (b *balancer) handleCalm(context.Context, transport.Peer, []byte) ([]byte, error) {
	if b.calm.Load() {
		return []byte{1}, nil
	}
	return nil, nil
}

func (b *balancer) transfer(in *raftInstance, to transport.Peer, message string) {
	ctx, cancel := context.WithTimeout(b.node.ctx, transferTimeout)
	defer cancel()
	id := to.ServerID()
	err := in.await(ctx, func() raft.Future { return in.raft.LeadershipTransferToServer(id, raft.ServerAddress(id)) })
	in.group.logger.Info(message, "node", to.Node, "error", err)
}

// leaders returns how many data shards each node leads, and those of this node. It returns none if the leader
// of any shard is unknown.
func (b *balancer) leaders() (leads map[int32]int, own []*Group) {
	leads = map[int32]int{}
	for _, g := range b.node.allGroups() {
		if g.number == 0 { // shard 0 causes little load
			continue
		}
		leader := g.Leader()
		if leader.Node < 0 {
			return nil, nil
		}
		leads[leader.Node]++
		if leader.Local {
			own = append(own, g)
		}
	}
	return leads, own
}

// transferCandidate returns one of the shards, and a suitable node that is a connected, caught-up voter in it.
// It returns nil if there is none.
func (b *balancer) transferCandidate(own []*Group, suits func(node int32) bool) (*raftInstance, transport.Peer) {
	usual := b.node.preference.reluctance(b.node.config.Node) // Only handOver moves a shard to or from the preferred leaders.
	for _, p := range b.node.endpoint.Peers() {
		if !p.Connected || b.node.reluctance(p.Node) != usual || !suits(p.Node) {
			continue
		}
		for _, g := range own {
			if in := g.currentInstance(); in != nil && g.caughtUpVoter(in, &p) != "" {
				return in, p.Peer
			}
		}
	}
	return nil, transport.Peer{}
}

// caughtUpVoter returns the id of a connected voter that has nearly all entries, "" for any other node.
func (g *Group) caughtUpVoter(in *raftInstance, p *transport.PeerStatus) raft.ServerID {
	member, _ := findMember(in.raft.GetConfiguration().Configuration().Servers, p.Peer)
	if !p.Connected || member == nil || member.Suffrage != raft.Voter || !g.isNearlyCaughtUp(in, p.Peer) {
		return ""
	}
	return member.ID
}
