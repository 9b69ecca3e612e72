package replication

import (
	"context"

	"github.com/stela-db/stela/internal/members"
)

// A Discovery finds the cluster to which a node belongs, and responds to the nodes that look for theirs. It forms
// a cluster (bootstrap.go), applies to one (join.go), and finds copies of the node and members that have moved
// (greeting.go).
//
// It needs no lock, because its fields do not change after Start. It leaves what it learns to the roster and to enter.
type Discovery struct {
	*host
	roster     *Roster
	rivalWatch *rivalWatch
	fence      *fence
	groups     shardGroups
	process    process

	level          uint32                              // Config.Level
	dataShards     int                                 // of a cluster that this node forms
	gathersLeaders bool                                // This node is the first leader of all shards of that cluster.
	resolve        func(context.Context, string) error // nil if addresses need no lookup

	// enter stores a cluster in the identity and starts the groups. Of concurrent calls, one decides the cluster.
	enter func(ctx context.Context, info *clusterInfo, from int32) error
	// neededJoiner returns a failed joiner without whose vote this node takes no writes, or 0.
	neededJoiner func() int32
	// admit is nil until HandleJoin sets it.
	admit func(context.Context, members.Applicant) (*members.Registry, error)
}
