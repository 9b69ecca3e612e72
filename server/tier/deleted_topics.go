package tier

import (
	"cmp"
	"context"
	"errors"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// Any deleted topic may have held a copy of an erased event, so an erasure waits until its objects are gone. The
// metadata forgets a deleted topic, but the rows of its partitions say whether the tier may still have objects.

var errDeletedRemain = errors.New("the leaders have yet to delete the objects of a deleted topic from the tier")

// PurgeDeleted fails while deleted topics have objects, and ends their grace period. This node must lead the
// shard, and the view must be confirmed. It does not need the tier unless such objects may exist.
func (t *Tier) PurgeDeleted(ctx context.Context, view *meta.View, shard record.Shard, generation uint64) error {
	if view.TierID() == "" || t.config.Store == nil && tieredTopic(view) == nil { // The cluster has given up its tier.
		return nil
	}
	var l *leader
	var failure error
	for i := range record.Shard(t.config.Replication.Shards()) {
		partitions, err := t.deletedInTier(view, i+1)
		if err != nil {
			return err
		}
		for _, partition := range partitions {
			if _, known := t.emptied.Load(partition); known {
				continue
			}
			if l == nil {
				if l, err = t.listingLeader(shard, generation); err != nil {
					return err
				}
			}
			switch found, err := l.hasObjects(ctx, i+1, partition); {
			case err != nil:
				return err
			case found:
				t.endGrace(ctx, i+1, partition)
				// What keeps this leader from deleting most likely holds up the others too.
				failure = cmp.Or(t.owner.checkAlone(shard, generation), errDeletedRemain)
			default:
				t.emptied.Store(partition, nil)
			}
		}
	}
	return failure
}

// deletedInTier returns the deleted partitions of a shard that may have objects.
func (t *Tier) deletedInTier(view *meta.View, shard record.Shard) (partitions []record.Partition, err error) {
	if view.DeletedPartitions() == 0 {
		return nil, nil
	}
	group := t.config.Replication.Group(shard)
	wasInstalling := group.IsInstalling() // The index lacks rows meanwhile.
	rows, scanError := t.config.Index.Scan(shard, []byte{kinds.RowPartition})
	for key, value := range rows {
		row, err := layout.ParsePartitionRow(value)
		if err != nil {
			return nil, err
		}
		if id, _ := layout.ParsePartitionKey(key); row.InTier && view.IsDeleted(id) {
			partitions = append(partitions, id)
		}
	}
	if wasInstalling || group.IsInstalling() {
		return nil, errCatchingUp
	}
	return partitions, scanError()
}

// hasObjects reports whether the location has anything of a partition.
func (l *leader) hasObjects(ctx context.Context, shard record.Shard, partition record.Partition) (bool, error) {
	ctx, cancel := blob.WithStallTimeout(ctx, transferTimeout)
	defer cancel()
	entries, err := l.config.Store.List(ctx, partitionDir(shard, partition))
	if err != nil {
		return false, err
	}
	for _, e := range entries {
		if isSlice(e.Name) || blob.IsPartial(e.Name) {
			return true, nil
		}
	}
	return false, CheckOwner(ctx, l.config.Store, l.config.View().TierID()) // A directory that has just lost its mount is empty too.
}

// trackDeleted records whether a swept partition still has objects, if it is deleted. Once it has none, erasures
// do not need the tier for its sake. A late upload sets the flag again.
func (l *leader) trackDeleted(generation uint64, partition record.Partition) error {
	if !l.config.View().IsDeleted(partition) {
		return nil
	}
	uploading := l.IsUploading(partition)
	found, err := l.hasObjects(l.ctx, l.shard.ID(), partition)
	if err != nil {
		return err
	}
	if found {
		l.emptied.Delete(partition)
	}
	return l.shard.SetInTier(l.ctx, generation, partition, found || uploading)
}
