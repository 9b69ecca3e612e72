package offline

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
	"github.com/stela-db/stela/server/internal/recovery"
)

// parallelQuestions is how many partitions are compared at once, since the successor is a region away.
const parallelQuestions = 16

// A Successor is a topic of the cluster that has taken over. Its methods are called concurrently.
type Successor interface {
	// Partitions returns 0 if the cluster does not have the topic, or has another one of that name.
	Partitions() int
	// EpochEnd responds like Kafka's OffsetForLeaderEpoch.
	EpochEnd(ctx context.Context, partition, epoch int32) (found int32, end record.Offset, err error)
	// Shares reports whether the cluster has left a history at or after an offset.
	Shares(ctx context.Context, with history.ID, partition int32, offset record.Offset) (bool, error)
	// AbortedAt returns the first offsets, by producer, of the aborted transactions that were open at an offset.
	AbortedAt(ctx context.Context, partition int32, offset record.Offset) (map[int64]record.Offset, error)
}

// A divergence says which records of a partition the successor lacks.
type divergence struct {
	at      record.Offset           // It lacks all from here on.
	aborted map[int64]record.Offset // Before that, it lacks those of these producers from these offsets on.
}

func (d divergence) first() record.Offset {
	first := d.at
	for _, offset := range d.aborted {
		first = min(first, offset)
	}
	return first
}

func (d divergence) lacks(e *subscription.Event) bool {
	first, isAborted := d.aborted[e.Producer]
	return e.Offset >= d.at || e.Transactional && isAborted && e.Offset >= first
}

// ExportLost is like Export, but visits only the records that a successor lacks. The directory must be the result
// of a recovery, which alone counts the newest entries and finds the commits whose markers are missing.
func (r *Reader) ExportLost(ctx context.Context, name string, before recovery.Before, successor Successor, visit func(*recordline.Record) error) error {
	start, end, err := r.Bounds(name)
	if err != nil {
		return err
	}
	topic := r.broker.View().TopicByName(name)
	found, errs := make([]divergence, len(start)), make([]error, len(start))
	var all sync.WaitGroup
	slots := make(chan struct{}, parallelQuestions)
	asking, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for i := range min(len(start), successor.Partitions()) {
		if start[i] == end[i] {
			continue
		}
		slots <- struct{}{}
		all.Go(func() {
			if found[i], errs[i] = r.findDivergence(asking, topic, int32(i), end[i], before.Lineage, successor); errs[i] != nil {
				cancel(fmt.Errorf("compare partition %d of topic %s: %w", i, name, errs[i]))
			}
			<-slots
		})
	}
	if all.Wait(); cmp.Or(errs...) != nil {
		return context.Cause(asking)
	}
	for i := range start {
		start[i] = max(start[i], found[i].first())
	}
	return r.export(ctx, topic, start, end, visit, func(e *subscription.Event, outcome browse.Outcome) bool {
		key := producers.Key{Partition: topic.Partitions[e.Partition].Partition, ID: e.Producer}
		return found[e.Partition].lacks(e) && (outcome == browse.Committed || outcome == browse.Open && before.Committing[key])
	})
}

// findDivergence needs both the epochs and the histories. The successor may have kept entries that were never
// committed, and that later leaders of the former cluster have replaced; only their epochs tell that. But it
// forgets the epochs of the records that it deletes, whereas it never forgets where its history began.
func (r *Reader) findDivergence(ctx context.Context, topic *meta.Topic, partition int32, end record.Offset, own history.Lineage, successor Successor) (divergence, error) {
	info := topic.Partitions[partition]
	end, err := r.commonEpochsEnd(ctx, info.Partition, partition, end, successor)
	if err != nil {
		return divergence{}, err
	}
	// This is a binary search that begins at its upper end, which is usually the result.
	shared := record.Offset(0)
	for next := end; shared < end; next = (shared + end + 1) / 2 {
		// After a take-over that was undone, the running cluster knows only the earlier histories of this directory.
		shares, err := successor.Shares(ctx, own.Earliest(topic.ID, partition, int64(next)), partition, next)
		switch {
		case err != nil:
			return divergence{}, err
		case shares:
			shared = next
		default:
			end = next - 1
		}
	}
	row, err := layout.ReadPartitionRow(r.index, info.Shard, info.Partition)
	if err != nil || !row.Transactional || shared == 0 {
		return divergence{at: shared}, err
	}
	aborted, err := successor.AbortedAt(ctx, partition, shared)
	return divergence{shared, aborted}, err
}

// commonEpochsEnd lowers end to the offset at which the leader epochs of the two logs first differ, as a
// follower does in Kafka.
func (r *Reader) commonEpochsEnd(ctx context.Context, id record.Partition, partition int32, end record.Offset, successor Successor) (record.Offset, error) {
	for theirs := int32(math.MaxInt32); ; {
		ownEnd, own, ok, err := r.index.EpochEnd(id, record.Term(theirs))
		if ownEnd >= 0 {
			end = min(end, ownEnd)
		}
		if err != nil || !ok || own.Epoch() == theirs {
			return end, err
		}
		var theirEnd record.Offset
		if theirs, theirEnd, err = successor.EpochEnd(ctx, partition, own.Epoch()); err != nil || theirEnd < 0 {
			return end, err
		}
		end = min(end, theirEnd)
	}
}
