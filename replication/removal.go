package replication

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// removeLeaving takes the votes of the nodes that are leaving, one at a time, as long as the others
// have a majority. This node is removed by its successor.
func (m *Membership) removeLeaving(in *raftInstance) {
	for _, server := range in.servers() {
		peer, err := transport.ParseServerID(server.ID)
		if err != nil || peer == m.self || !m.roster.Registry().State(peer.Node).IsGoing() {
			continue
		}
		if m.hasQuorum(slices.DeleteFunc(in.servers(), func(s raft.Server) bool { return s.ID == server.ID })) {
			in.group.changeMembership(in, "remove a node", peer, func() raft.IndexFuture { return in.raft.RemoveServer(server.ID, 0, membershipTimeout) })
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
func (m *Membership) CheckRemoval(goes func(node int32) bool) error {
	for number := range record.Shard(m.identity().shards() + 1) {
		in := m.groups.Group(number).currentInstance()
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
		if missing := m.describeMissing(staying); missing != "" {
			return members.Refuse("the other nodes would have no majority: %s", missing)
		}
	}
	return nil
}
