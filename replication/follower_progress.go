package replication

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

// FollowerProgress returns, for each voter other than this node, the last entry that it is known to have on disk, highest
// first. Raft commits on a majority; this is for those who need more replicas. It is empty on a node that does not lead.
func (g *Group) FollowerProgress() []record.Index {
	var progress []record.Index
	g.eachFollower(func(_ raft.ServerID, match record.Index) { progress = append(progress, match) })
	slices.Sort(progress)
	slices.Reverse(progress)
	return progress
}

// eachFollower calls visit for each voter other than this node, with the last entry that it is known to have on disk.
func (g *Group) eachFollower(visit func(id raft.ServerID, match record.Index)) {
	in := g.currentInstance()
	if in == nil || in.raft.State() != raft.Leader {
		return
	}
	self := g.node.self().ServerID()
	for _, server := range in.raft.GetConfiguration().Configuration().Servers {
		if server.Suffrage == raft.Voter && server.ID != self {
			visit(server.ID, in.transport.Match(server.ID))
		}
	}
}

// FollowerProgressed returns a channel that receives a value after followers have stored entries. A value may stand for
// several changes, so only one goroutine should receive. It is nil while Raft is not running, and another one after a restart
// of Raft: ask again from time to time.
func (g *Group) FollowerProgressed() <-chan struct{} {
	if in := g.currentInstance(); in != nil {
		return in.transport.MatchChanged()
	}
	return nil
}
