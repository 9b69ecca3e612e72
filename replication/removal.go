package replication

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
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
	switch state := n.Registry().State(node); {
	case state.IsGoing():
		return reluctanceLeaving
	case state == members.Draining:
		return reluctanceDraining
	}
	return n.preference.reluctance(node) + int(n.Handicap(node))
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

// removeLeaving takes the votes of the nodes that are leaving, one at a time, as long as the others
// have a majority. This node is removed by its successor.
func (g *Group) removeLeaving(in *raftInstance) {
	n := g.node
	for _, server := range in.servers() {
		peer, err := transport.ParseServerID(server.ID)
		if err != nil || peer == n.self() || !n.Registry().State(peer.Node).IsGoing() {
			continue
		}
		if n.hasQuorum(slices.DeleteFunc(in.servers(), func(s raft.Server) bool { return s.ID == server.ID })) {
			g.changeMembership(in, "remove a node", peer, func() raft.IndexFuture { return in.raft.RemoveServer(server.ID, 0, membershipTimeout) })
		}
	}
}

// servers returns a copy of the newest configuration, which may not be committed.
func (in *raftInstance) servers() []raft.Server {
	return slices.Clone(in.raft.GetConfiguration().Configuration().Servers)
}

// A Member is a replica of a shard.
type Member struct {
	transport.Peer
	Voter bool
}

// Members returns the replicas in the newest configuration that this node knows to be committed. It
// returns nil while the group does not run, has no leader, or is changing its configuration.
func (g *Group) Members() []Member {
	in := g.currentInstance()
	if in == nil || g.Leader().Node < 0 {
		return nil
	}
	servers := in.servers()
	for i, commit := g.log.Last(), record.Index(in.raft.CommitIndex()); i > commit; i-- {
		if info, err := g.log.Info(i); err != nil || raft.LogType(info.Kind) == raft.LogConfiguration {
			return nil
		}
	}
	if !slices.Equal(servers, in.servers()) {
		return nil
	}
	var members []Member
	for _, server := range servers {
		if peer, err := transport.ParseServerID(server.ID); err == nil {
			members = append(members, Member{peer, server.Suffrage == raft.Voter})
		}
	}
	return members
}

// HasVote reports whether a node is a voter in the newest configuration that this node knows.
func (g *Group) HasVote(node int32) bool {
	in := g.currentInstance()
	return in != nil && slices.ContainsFunc(in.voters(), func(p transport.Peer) bool { return p.Node == node })
}

// CheckRemoval returns an error unless, in every shard, a majority of the voters would be connected
// with this node once the nodes for which goes returns true are removed.
func (n *Node) CheckRemoval(goes func(node int32) bool) error {
	for number := range record.Shard(n.Shards() + 1) {
		in := n.Group(number).currentInstance()
		if in == nil || len(in.servers()) == 0 {
			return fmt.Errorf("shard %d: %w", number, ErrNotReady)
		}
		staying := slices.DeleteFunc(in.servers(), func(s raft.Server) bool {
			peer, err := transport.ParseServerID(s.ID)
			return err != nil || goes(peer.Node) || s.Suffrage != raft.Voter
		})
		if len(staying) == 0 {
			return members.Refuse("no other node has all the data; let one join and catch up first")
		}
		if missing := n.describeMissing(staying); missing != "" {
			return members.Refuse("the other nodes would have no majority: %s", missing)
		}
	}
	return nil
}
