package server

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// Cluster returns the cluster's ID, and whether the node belongs to a cluster yet.
func (s *Server) Cluster() (id string, formed bool) { return s.replication.Cluster() }

// Nodes returns the numbers of the cluster's nodes, and of those that have finished joining. Both
// include this node, and must not be modified.
func (s *Server) Nodes() (all, voters []int32) {
	return s.replication.Roster().Nodes(), s.replication.Roster().Voters()
}

// NodeAddress returns the address at which the other nodes reach a node, or "" for an unknown one.
func (s *Server) NodeAddress(node int32) string { return s.replication.Roster().Addresses()[node] }

// Remove begins to remove a node for good, unless the others could not carry on without it.
func (s *Server) Remove(ctx context.Context, node int32) error { return s.membership.Remove(ctx, node) }

// FeatureLevel is the level that a cluster reaches once all its nodes run this release.
const FeatureLevel = meta.NewestLevel

func (c Config) validateHeldLevel() error {
	switch level := c.HoldFeatureLevel; {
	case level > meta.NewestLevel:
		return fmt.Errorf("cannot hold feature level %d: use %d for the previous release, %d for this one, or 0 for no limit", level, meta.NewestLevel-1, meta.NewestLevel)
	case level != 0 && level < meta.FloorLevel:
		return fmt.Errorf("cannot hold feature level %d, because this release needs %d: restart all nodes on 0.8.0 without --hold-feature-level first, "+
			"or stop all nodes and upgrade them together without it", level, meta.FloorLevel)
	}
	return nil
}
