package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
)

// Coordinator returns the node that coordinates a group.
func (b *Broker) Coordinator(groupID string) (node int32, ok bool) {
	s := b.groupShard(groupID)
	if s == nil {
		return -1, false
	}
	node = s.group.Leader().Node
	return node, node >= 0
}

// groupShard returns the shard that a group lives in; nil before the cluster is formed and the shard is there.
func (b *Broker) groupShard(groupID string) *shard {
	count := b.config.Replication.FirstShards()
	if count == 0 {
		return nil
	}
	// FNV-1a. A group never moves to another shard, so this hash must not change, and added shards get none.
	hash := uint64(14695981039346656037)
	for i := range len(groupID) {
		hash = (hash ^ uint64(groupID[i])) * 1099511628211
	}
	return b.shard(record.Shard(hash%uint64(count)) + 1)
}

// A CoordinatorShard is a data shard as the home of groups, transactional ids and queues. It implements
// rpc.Shard.
type CoordinatorShard struct{ shard *shard }

// CoordinatorShards returns all data shards, in order.
func (b *Broker) CoordinatorShards() ([]CoordinatorShard, error) {
	var all []CoordinatorShard
	for _, s := range b.dataShards() {
		all = append(all, CoordinatorShard{s})
	}
	if len(all) == 0 || len(all) < b.config.Replication.Shards() {
		return nil, apierr.ErrCoordinatorNotAvailable
	}
	return all, nil
}

// CoordinatorShardOf returns the shard of a group.
func (b *Broker) CoordinatorShardOf(groupID string) (CoordinatorShard, error) {
	s := b.groupShard(groupID)
	if s == nil {
		return CoordinatorShard{}, apierr.ErrCoordinatorNotAvailable
	}
	return CoordinatorShard{s}, nil
}

// IsDisplayOnly reports whether a group's members never read its offsets, as far as this node has applied them.
func (c CoordinatorShard) IsDisplayOnly(name string) bool {
	return c.shard.coordinator.IsDisplayOnly(name)
}

// ID returns the number of the shard.
func (c CoordinatorShard) ID() record.Shard { return c.shard.id }

// Leader returns the node that coordinates, or -1.
func (c CoordinatorShard) Leader() int32 { return c.shard.group.Leader().Node }

// Closed reports whether this node is shutting down.
func (c CoordinatorShard) Closed() bool { return c.shard.isClosed() }

// Group is like Broker.Group, for the groups of this shard.
func (c CoordinatorShard) Group(ctx context.Context, request group.Request) (group.Response, error) {
	return c.shard.coordinator.Handle(ctx, request)
}

// Transactions returns the shard's transactional ids, sorted, if this node coordinates them.
func (c CoordinatorShard) Transactions() ([]transaction.Listed, error) {
	return c.shard.transactions.List()
}

// Group asks the coordinator of a group. If that is another node, the error is ErrNotCoordinator. The response is of the
// type that the request's documentation names; it may be there beside an error. *group.List ignores groupID and lists all
// groups that this node coordinates, beside ErrCoordinatorNotAvailable while some groups have no coordinator.
func (b *Broker) Group(ctx context.Context, groupID string, request group.Request) (group.Response, error) {
	if list, ok := request.(*group.List); ok {
		return b.listGroups(ctx, list)
	}
	s := b.groupShard(groupID)
	if s == nil {
		return nil, apierr.ErrCoordinatorNotAvailable
	}
	return s.coordinator.Handle(ctx, request)
}

func (b *Broker) listGroups(ctx context.Context, request *group.List) (group.Response, error) {
	all := &group.ListResult{}
	var incomplete error
	for _, s := range b.dataShards() {
		response, err := s.coordinator.Handle(ctx, request)
		if errors.Is(err, apierr.ErrNotCoordinator) {
			incomplete = cmp.Or(incomplete, s.checkRemoteCoordinator())
			continue
		}
		if err != nil {
			return nil, err
		}
		all.Groups = append(all.Groups, response.(*group.ListResult).Groups...)
	}
	slices.SortFunc(all.Groups, func(a, b group.ListedGroup) int { return strings.Compare(a.Group, b.Group) })
	return all, incomplete
}

// checkRemoteCoordinator returns ErrCoordinatorNotAvailable unless another node that is connected leads the shard. Clients join
// the lists of all nodes, and could not tell that a shard is in none of them.
func (s *shard) checkRemoteCoordinator() error {
	leader := s.group.Leader()
	if leader.Term == 0 { // This replica is not running, as during a restore, and knows nothing. The others answer.
		return nil
	}
	if !slices.ContainsFunc(s.broker.config.Replication.Peers(), func(p replication.PeerStatus) bool { return p.Node == leader.Node && p.Connected }) {
		return apierr.ErrCoordinatorNotAvailable
	}
	return nil
}

// HasGroups reports whether the cluster has any consumer group, as far as this node knows.
func (b *Broker) HasGroups() bool {
	return slices.ContainsFunc(b.dataShards(), func(s *shard) bool { return s.coordinator.HasGroups() })
}

// EachCommittedOffset visits the offsets of all groups, as far as this node has applied them.
func (b *Broker) EachCommittedOffset(visit group.OffsetVisitor) {
	for _, s := range b.dataShards() {
		s.coordinator.EachOffset(visit)
	}
}
