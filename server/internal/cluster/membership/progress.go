package membership

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// progressInterval is how often a node looks for changes that it can complete.
const progressInterval = 500 * time.Millisecond

func (s *Service) run(ctx context.Context) {
	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if s.commitProgress(ctx) {
			s.commitProgress(ctx) // A shard may follow a completed join.
		}
	}
}

// commitProgress reports whether it has changed the registry.
func (s *Service) commitProgress(ctx context.Context) bool {
	if !s.hasProgress(s.config.Metadata.View()) {
		return false
	}
	_, err := s.change(ctx, func(_ *meta.View, next *members.Registry) error {
		s.recordProgress(next)
		return nil
	})
	if err != nil && ctx.Err() == nil {
		s.config.Logger.Debug("cannot record the progress of the nodes", "error", err)
	}
	return err == nil
}

// hasProgress reports whether this node has something to add to the registry. A cluster that keeps the
// nodes with which it was formed needs none.
func (s *Service) hasProgress(view *meta.View) bool {
	current := view.Registry()
	if !s.isController() {
		self := current.Find(s.config.Node)
		return self.State.Votes() && self.Address != s.config.Address
	}
	if len(current.Nodes) == 0 && !s.config.Replication.Roster().HasGrown() {
		return false
	}
	next := s.draft(view)
	s.recordProgress(next)
	return !next.Equal(current)
}

func (s *Service) isController() bool {
	return s.config.Replication.Group(record.Metadata).Leader().Local
}

// recordProgress completes the joins and removals that all shards have carried out, and adds a shard if
// there are fewer than nodes.
func (s *Service) recordProgress(next *members.Registry) {
	node := s.config.Replication
	// A shard that this node has not started yet may need a leaving node as a founder.
	if !s.isController() || node.Shards() < next.LastShard() {
		return
	}
	var shards [][]replication.Member
	for number := range record.Shard(node.Shards() + 1) {
		ofShard := node.Group(number).Members()
		if ofShard == nil {
			return
		}
		shards = append(shards, ofShard)
	}
	settled := true
	for _, n := range slices.Clone(next.Nodes) {
		switch {
		case n.State == members.Joining && !slices.ContainsFunc(shards, func(m []replication.Member) bool { return !hasVote(m, n.Node) }):
			next.SetState(n.Node, members.Active)
			// A second node can lose its votes until this is committed, and a shard that it was to found would have no majority.
			settled = settled && next.Voters() > 2
		case n.State == members.Leaving && !slices.ContainsFunc(shards, func(m []replication.Member) bool { return isMember(m, n.Node) }):
			next.SetState(n.Node, members.Removed)
		case n.State == members.Leaving:
			settled = false
		}
	}
	if settled && node.Roster().HasGrown() && node.Shards() < min(next.Voters(), s.config.MaxShards) {
		next.Shards = append(next.Shards, members.Shard{Number: node.Shards() + 1, Founders: s.founders(shards[record.Metadata])})
	}
}

// founders returns the voters among the candidates, beginning with the one that leads the fewest shards.
func (s *Service) founders(candidates []replication.Member) (founders []members.Founder) {
	leads := map[int32]int{}
	for number := range s.config.Replication.Shards() {
		leads[s.config.Replication.Group(record.Shard(number+1)).Leader().Node]++
	}
	for _, m := range candidates {
		if m.Voter {
			founders = append(founders, members.Founder(m.Peer))
		}
	}
	slices.SortFunc(founders, func(a, b members.Founder) int { return cmp.Or(leads[a.Node]-leads[b.Node], int(b.Node-a.Node)) })
	return founders
}

// A NodeStatus says how far a node is in joining, draining or leaving.
type NodeStatus struct {
	members.Node
	Votes int // in how many shards it has a vote, counting the metadata
	Leads int // how many shards it leads, counting the metadata
}

// Status describes the nodes that are not removed, as this node sees them.
func (s *Service) Status() []NodeStatus {
	node := s.config.Replication
	var all []NodeStatus
	for _, number := range node.Roster().Nodes() {
		status := NodeStatus{Node: members.Node{Node: number, Address: node.Roster().Addresses()[number], State: node.Roster().Registry().State(number)}}
		for shard := range record.Shard(node.Shards() + 1) {
			g := node.Group(shard)
			if g.HasVote(number) {
				status.Votes++
			}
			if g.Leader().Node == number {
				status.Leads++
			}
		}
		if status.State == members.Active && status.Votes == 0 && node.Group(record.Metadata).Members() != nil {
			status.State = members.Joining // It has to catch up before it counts, whatever the registry says.
		}
		all = append(all, status)
	}
	return all
}
