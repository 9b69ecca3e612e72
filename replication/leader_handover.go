package replication

import (
	"context"
	"math"

	"github.com/stela-db/stela/internal/members"
)

// A Handicap says how much of a leader's work a node cannot do at present. It is 0 for most nodes.
type Handicap uint8

// SetHandicap records a node's handicap. Leaders hand their shards to a node with a lower one.
func (n *Node) SetHandicap(node int32, h Handicap) { n.handicaps.Store(node, h) }

// Handicap returns what SetHandicap has recorded.
func (n *Node) Handicap(node int32) Handicap {
	value, _ := n.handicaps.Load(node)
	h, _ := value.(Handicap)
	return h
}

// These reluctances exceed every handicap. A node that is not a preferred leader adds its handicap to the first.
const (
	reluctanceUnpreferred = (iota + 1) * (math.MaxUint8 + 1)
	reluctanceDraining
	reluctanceLeaving
)

// reluctance is 0 for a node that may lead. It is higher with a handicap, then for a node that is not a
// preferred leader, then for one that is draining, and highest for one that is leaving.
func (n *Node) reluctance(node int32) int {
	switch state := n.roster.Registry().State(node); {
	case state.IsGoing():
		return reluctanceLeaving
	case state == members.Draining:
		return reluctanceDraining
	}
	return n.preference.reluctance(node) + int(n.Handicap(node))
}

// IsWorseLeader reports whether a node is less suited to lead than this one, for example because it is
// drained. It would hand a shard on at once.
func (n *Node) IsWorseLeader(node int32) bool {
	return n.reluctance(node) > n.reluctance(n.config.Node)
}

// handOver transfers leadership if this node is reluctant and a better leader is available.
// It reports whether it did.
func (g *Group) handOver(in *raftInstance) bool {
	n := g.node
	own := n.reluctance(n.config.Node)
	if own == 0 {
		return false
	}
	for _, s := range in.successors() {
		if !s.isCaughtUp || s.reluctance >= own || !n.preference.allowsTransfer(s.Peer) {
			continue
		}
		ctx, cancel := context.WithTimeout(n.ctx, transferTimeout)
		err := g.TransferLeadershipTo(ctx, s.Node)
		cancel()
		g.logger.Info("transfer leadership away from this node", "node", s.Node, "error", err)
		return err == nil
	}
	return false
}
