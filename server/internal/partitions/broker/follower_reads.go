package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// ErrOffsetNotAvailable says that a follower has not applied an offset. Only the leader knows whether it exists.
var ErrOffsetNotAvailable = fmt.Errorf("this follower does not have the offset yet: %w", apierr.ErrNotLeader)

// A consumerPlace says where a consumer with a rack is (KIP-392). It is zero for other consumers.
type consumerPlace struct {
	hasRack bool
	isHere  bool    // this node is in the rack
	nearby  []int32 // otherwise, the nodes in the rack that have the consumer's listener
}

func (b *Broker) placeConsumer(request *FetchRequest) consumerPlace {
	if request.Rack == "" {
		return consumerPlace{}
	}
	place := consumerPlace{hasRack: true, isHere: b.servesRack(request.Rack)}
	if !place.isHere && b.selectsByRack() {
		place.nearby = b.otherNodesInRack(request)
	}
	if place.isHere || len(place.nearby) > 0 {
		b.rackFetchedAt.Store(time.Now().Unix())
	}
	return place
}

func (b *Broker) servesRack(rack string) bool {
	return rack == b.config.Limits.BrokerConfigs[meta.KeyBrokerRack] && b.selectsByRack()
}

func (b *Broker) otherNodesInRack(request *FetchRequest) (nodes []int32) {
	reachable := func(l meta.Listener) bool { return l.Name == request.Listener && l.Host != "" }
	for _, other := range b.View().Brokers() {
		if other.Rack == request.Rack && other.Node != b.Node() && slices.ContainsFunc(other.Listeners, reachable) {
			nodes = append(nodes, other.Node)
		}
	}
	return nodes
}

// chooseFollower returns the node to which the leader sends the consumer, or 0. All partitions of a
// shard go to the same node, because they share its entries.
func (c *consumerPlace) chooseFollower(s *shard) int32 {
	for i := range c.nearby {
		if node := c.nearby[(i+int(s.id))%len(c.nearby)]; s.useFollower(node) {
			return node
		}
	}
	return 0
}

// checkLease reports whether this follower may serve a consumer that knows a leader epoch. It also
// returns the leader of that epoch, or 0 if the consumer has to look the leader up.
func (s *shard) checkLease(epoch int32) (leader int32, held bool) {
	now := s.group.Leader()
	s.mu.Lock()
	defer s.mu.Unlock()
	held = !s.closed && now.Node >= 0 && now.Term == s.leases.term && s.leases.isHeld()
	if now.Node < 0 { // The consumer may still reach the leader that this node has lost.
		now.Node, now.Term = s.leases.leader, s.leases.term
	}
	if now.Node == s.broker.Node() || checkLeaderEpoch(epoch, now.Term) != nil {
		return 0, false
	}
	return now.Node, held
}

// readAsFollower is readPartition on a node that does not lead. It never reports an offset beyond its end
// as out of range, which would make the consumer reset its position. To send a consumer back, it sets
// both an error and ReadReplica, and leaves the rest to SettleRedirects.
func (f *fetchPass) readAsFollower(ctx context.Context, requested *FetchPartition, got *FetchedPartition, ahead bool) {
	s := requested.Partition.state.shard
	leader, held := s.checkLease(requested.LeaderEpoch)
	if !held || !f.consumer.isHere {
		got.Err, got.ReadReplica = apierr.ErrNotLeader, leader
		return
	}
	s.group.WatchCommits()
	err := s.machine.readComplete(func() error {
		f.readApplied(ctx, requested, got, ahead)
		return got.Err
	})
	switch {
	case err == nil:
		got.FromFollower = true
	case errors.Is(err, apierr.ErrOffsetOutOfRange) && requested.Offset > got.HighWatermark:
		got.Err, got.ReadReplica = ErrOffsetNotAvailable, leader
	case errors.Is(err, apierr.ErrOffsetOutOfRange): // The deletion is committed, so the leader would say the same.
	case errors.Is(err, apierr.ErrStorage) && ctx.Err() == nil:
		// The leader may be able to read the records. The consumer retries here until the lease has expired.
		s.mu.Lock()
		s.leases.failedAt = time.Now()
		s.mu.Unlock()
		got.reset(err)
	default:
		got.reset(err)
	}
}

// awaitCommitted waits until this leader has applied all that its followers may have served. Without
// that, the leader would take the position of a returning consumer for one beyond the end.
func (s *shard) awaitCommitted(ctx context.Context) error {
	s.mu.Lock()
	mayLag := len(s.leases.granted) > 0 && s.proposalsInFlight > 0
	s.mu.Unlock()
	if mayLag && s.group.Barrier(ctx) != nil {
		return apierr.ErrNotLeader
	}
	return nil
}
