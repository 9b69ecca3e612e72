package erasure

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// Any deleted topic may have held a copy of an erased event: as the original of an import, as dead letters, or as
// an earlier topic of the same name. Users can no longer erase it there, so a purge removes all deleted topics.

const (
	// catchUpTimeout bounds a round's wait for the shards to apply their entries.
	catchUpTimeout = 5 * time.Second
	catchUpPoll    = 20 * time.Millisecond
)

var (
	errDeleting     = errors.New("it is deleting a topic")
	errNoController = errors.New("it cannot reach the controller")
)

// A deletionMark identifies the state for which a shard's deleted topics were purged.
type deletionMark struct {
	dropped record.Index // the newest entry that dropped a partition
	imports log.Imports
}

// droppedPartitions are those of one shard.
type droppedPartitions struct {
	*purger
	ids  map[record.Partition]bool
	mark deletionMark
}

// purgeDeleted purges, in all shards, the topics that were deleted before the call. The goroutines of all
// purgers call it. It searches only the shards that have dropped a partition since their last search.
func (p *purger) purgeDeleted(ctx context.Context) (failure error) {
	view, err := p.Shard.ConfirmedView(ctx)
	if err != nil {
		return errNoController
	}
	if view.DeletedPartitions() == 0 {
		return nil
	}
	bounded, cancel := context.WithTimeout(ctx, p.Replication.Stretch(catchUpTimeout))
	defer cancel()
	var purgers []*purger
	for i := range record.Shard(p.Replication.Shards()) {
		e := p.Eraser(i + 1)
		if e == nil || !e.purger.awaitCommitted(bounded) {
			return errCatchingUp
		}
		purgers = append(purgers, &e.purger)
	}
	purgers[0].deletedLock <- struct{}{}
	defer func() { <-purgers[0].deletedLock }()
	var due []droppedPartitions
	for _, shard := range purgers {
		dropped, err := shard.readDropped(view)
		if err != nil {
			return err
		}
		if len(dropped.ids) > 0 && dropped.mark != shard.deleted {
			due = append(due, dropped)
		}
	}
	for _, segment := range p.Log.Segments() {
		if err := ctx.Err(); err != nil {
			return err
		}
		failure = cmp.Or(failure, p.purgeDropped(ctx, segment, due))
	}
	if failure != nil {
		return failure
	}
	for _, dropped := range due {
		dropped.deleted = dropped.mark
	}
	return nil
}

// awaitCommitted waits until this replica has applied what its leader has committed. One that lags may have
// no row of a deleted partition yet, and would get its records after the purge.
func (p *purger) awaitCommitted(ctx context.Context) bool {
	status := p.group.Status()
	goal := status.LeaderCommit
	if status.Role == replication.RoleLeader {
		goal = status.Last
	}
	for goal != 0 && !p.group.HasApplied(goal) {
		if sleep.For(ctx, catchUpPoll) != nil {
			return false
		}
	}
	return goal != 0
}

// readDropped fails while the shard has yet to drop a partition that is deleted in the view.
func (p *purger) readDropped(view *meta.View) (droppedPartitions, error) {
	restores := p.Shard.Restores()
	dropped := droppedPartitions{p, map[record.Partition]bool{}, deletionMark{imports: p.log.Imports()}}
	if !p.isSettled(restores) {
		return dropped, errCatchingUp
	}
	rows, scanError := p.Index.Scan(p.Shard.ID(), []byte{kinds.RowPartition})
	for key, value := range rows {
		id, _ := layout.ParsePartitionKey(key)
		switch row, err := layout.ParsePartitionRow(value); {
		case err != nil:
			return dropped, err
		case row.Dropped:
			dropped.ids[id], dropped.mark.dropped = true, max(dropped.mark.dropped, row.LastIndex)
		case view.IsDeleted(id):
			return dropped, errDeleting
		}
	}
	if !p.isSettled(restores) {
		return dropped, errCatchingUp
	}
	return dropped, scanError()
}

// purgeDropped removes a segment that has dropped partitions if nothing in it is live. Otherwise it copies the
// segment once for all shards. It goes on after an error, so that damage keeps as few bytes as possible.
func (p *purger) purgeDropped(ctx context.Context, segment log.SegmentInfo, shards []droppedPartitions) (failure error) {
	plans := map[*droppedPartitions]*log.Purge{}
	for i := range shards {
		plan, err := shards[i].plan(ctx, segment.Number, shards[i].filter)
		if failure = cmp.Or(failure, err); plan != nil {
			plans[&shards[i]] = plan
		}
	}
	if len(plans) == 0 && failure == nil || segment.Sealed && !segment.Unreadable && p.RemoveSegment(ctx, segment.Number) {
		return nil
	}
	var ready []*log.Purge
	for shard, plan := range plans {
		err := shard.group.PrepareDiscard(shard.mark.dropped, plan.LastInRaftLog())
		if failure = cmp.Or(failure, err); err == nil {
			ready = append(ready, plan)
		}
	}
	if len(ready) == 0 {
		return failure
	}
	return cmp.Or(failure, ready[0].Run(ready[1:]...))
}

// filter implements log.PurgeFilter.
func (d *droppedPartitions) filter(_ log.EntryInfo, footer record.Footer) ([]byte, error) {
	var dead []record.Partition
	for i := range footer.BatchCount() {
		if partition := footer.PartitionOf(i); d.ids[partition] {
			dead = append(dead, partition)
		}
	}
	for command := range footer.Commands() {
		if partition, ok := streams.PartitionOf(command); ok && d.ids[partition] {
			dead = append(dead, partition)
		} else if partition, ok := hasReasons(command); ok && d.ids[partition] {
			dead = append(dead, partition)
		}
	}
	if dead == nil {
		return nil, nil
	}
	return footerWithout(footer, dead), nil
}
