package erasure

import (
	"cmp"
	"context"
	"errors"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/layout"
	"github.com/stela-db/stela/server/streams"
)

var errDeleting = errors.New("it is deleting a topic")

// A deletionMark identifies the state for which a shard's deleted event stores were purged.
type deletionMark struct {
	dropped record.Index // the newest entry that dropped a partition
	imports log.Imports
}

// purgeAllDeleted purges the events of deleted topics. An earlier topic of the same name may have
// had an erased stream too, and in any shard.
func (p *purger) purgeAllDeleted(ctx context.Context, orders []layout.PurgeOrder) error {
	view := p.View()
	for _, o := range orders { // A view that knows a topic knows the deletions before its creation.
		if topic, _ := view.Partition(o.Partition); topic == nil && !view.IsDeleted(o.Partition) {
			return errCatchingUp
		}
	}
	for i := range record.Shard(p.Replication.Shards()) {
		e := p.Eraser(i + 1)
		if e == nil {
			return errCatchingUp
		}
		if err := e.purger.purgeDeleted(ctx); err != nil {
			return err
		}
	}
	return nil
}

// purgeDeleted does that for this shard. The goroutines of all purgers call it.
func (p *purger) purgeDeleted(ctx context.Context) (failure error) {
	p.deletedLock <- struct{}{}
	defer func() { <-p.deletedLock }()
	restores, mark := p.Shard.Restores(), deletionMark{imports: p.log.Imports()}
	if !p.isSettled(restores) {
		return errCatchingUp
	}
	dropped, err := p.droppedPartitions()
	if err != nil || !p.isSettled(restores) {
		return cmp.Or(err, errCatchingUp)
	}
	for _, row := range dropped {
		mark.dropped = max(mark.dropped, row.LastIndex)
	}
	if len(dropped) == 0 || mark == p.deleted {
		return nil
	}
	for _, segment := range p.Log.Segments() {
		if err := ctx.Err(); err != nil {
			return err
		}
		plan, err := p.plan(ctx, segment.Number, dropped.filter)
		failure = cmp.Or(failure, err, p.run(plan, mark.dropped))
	}
	if failure == nil {
		p.deleted = mark
	}
	return failure
}

type droppedRows map[record.Partition]layout.PartitionRow

// droppedPartitions fails while the shard has yet to drop a partition of a deleted topic.
func (p *purger) droppedPartitions() (droppedRows, error) {
	dropped, view := droppedRows{}, p.View()
	rows, scanError := p.Index.Scan(p.Shard.ID(), []byte{kinds.RowPartition})
	for key, value := range rows {
		id, _ := layout.ParsePartitionKey(key)
		switch row, err := layout.ParsePartitionRow(value); {
		case err != nil:
			return nil, err
		case row.Dropped:
			dropped[id] = row
		case view.IsDeleted(id):
			return nil, errDeleting
		}
	}
	return dropped, scanError()
}

// filter implements log.PurgeFilter. The metadata has forgotten which topics were event stores, but
// their entries have versions. Other topics may fill the whole log, and are left to the cleaner.
func (d droppedRows) filter(_ log.EntryInfo, footer record.Footer) ([]byte, error) {
	var dead []record.Partition
	for i := range footer.BatchCount() {
		if partition := footer.Batch(i).Partition; d[partition].Converted {
			dead = append(dead, partition)
		}
	}
	for command := range footer.Commands() {
		if partition, ok := streams.PartitionOf(command); ok && d[partition].Dropped {
			dead = append(dead, partition)
		}
	}
	if dead == nil {
		return nil, nil
	}
	return footerWithout(footer, dead), nil
}
