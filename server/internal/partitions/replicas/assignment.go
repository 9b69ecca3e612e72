package replicas

import (
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
)

// Assignment returns the nodes that keep a replica of a data shard, the preferred leader first. The nodes that should lead take
// turns, so that each is the preferred leader of about as many shards. The other nodes follow them.
func Assignment(node *replication.Node, id record.Shard) []int32 {
	leaders := node.PreferredLeaders()
	first := (max(int(id), 1) - 1) % len(leaders)
	assigned := slices.Concat(leaders[first:], leaders[:first])
	for _, other := range node.Roster().Nodes() {
		if !slices.Contains(leaders, other) {
			assigned = append(assigned, other)
		}
	}
	return assigned
}

// Assignment returns the nodes that keep a replica of a data shard, the preferred leader first.
func (s *State) Assignment(id record.Shard) []int32 {
	if int(id) >= len(s.assigned) {
		return Assignment(s.tracker.config.Replication, id)
	}
	return s.assigned[id]
}
