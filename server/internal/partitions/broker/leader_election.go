package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/replicas"
)

// transferPollInterval is how often a node looks whether the new leader has taken over.
const transferPollInterval = 5 * time.Millisecond

// Assignment returns the nodes that keep a replica of a data shard, the preferred leader first.
func (b *Broker) Assignment(id record.Shard) []int32 {
	return replicas.Assignment(b.config.Replication, id)
}

// PreferredLeader returns the node that should lead a data shard when all nodes are well.
func (b *Broker) PreferredLeader(id record.Shard) int32 { return b.Assignment(id)[0] }

// ElectPreferredLeader makes the preferred leader of a data shard lead all its partitions, and returns when this node knows of
// it. It is ErrLeaderNotAvailable when that node cannot lead now, and ErrTimedOut when ctx ends before it does.
func (b *Broker) ElectPreferredLeader(ctx context.Context, id record.Shard) error {
	b.config.Replication.SpreadLeaders() // Otherwise a calm cluster would undo the election.
	preferred := b.PreferredLeader(id)
	leader, _ := b.ShardLeader(id)
	var err error
	switch leader {
	case preferred:
		return nil
	case -1:
		return fmt.Errorf("shard %d has no leader: %w", id, apierr.ErrLeaderNotAvailable)
	case b.Node():
		err = b.transferLeadership(ctx, id, preferred)
	default:
		var w rpc.Writer
		w.Int(int64(id))
		w.Int(int64(preferred))
		_, err = rpc.Call(ctx, b.config.Replication, leader, kinds.CallTransferLeadership, w)
	}
	if err != nil {
		return err
	}
	for leader != preferred {
		select {
		case <-time.After(transferPollInterval):
			leader, _ = b.ShardLeader(id)
		case <-ctx.Done():
			return fmt.Errorf("node %d has not become the leader of shard %d yet: %w", preferred, id, apierr.ErrTimedOut)
		}
	}
	return nil
}

// transferLeadership makes another node lead a shard that this one leads.
func (b *Broker) transferLeadership(ctx context.Context, id record.Shard, node int32) error {
	s := b.shard(id)
	if s == nil {
		return fmt.Errorf("shard %d is being loaded: %w", id, apierr.ErrLeaderNotAvailable)
	}
	if b.config.Replication.IsWorseLeader(node) {
		return fmt.Errorf("node %d is drained or leaving, or has a problem with the tier: %w", node, apierr.ErrLeaderNotAvailable)
	}
	if err := s.group.TransferLeadershipTo(ctx, node); err != nil {
		return fmt.Errorf("node %d cannot lead shard %d now: %w: %w", node, id, apierr.ErrLeaderNotAvailable, err)
	}
	b.logger.Info("leadership was transferred on request", "shard", id, "node", node)
	return nil
}

func (b *Broker) handleTransfer(ctx context.Context, r *rpc.Reader, _ *rpc.Writer) error {
	id, node := r.Int(), r.Int()
	if r.Invalid || id < 1 || id > int64(b.config.Replication.Shards()) {
		return fmt.Errorf("malformed call to transfer leadership: %w", apierr.ErrInvalidRequest)
	}
	return b.transferLeadership(ctx, record.Shard(id), int32(node))
}
