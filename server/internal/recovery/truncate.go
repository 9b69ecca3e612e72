package recovery

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
	"github.com/stela-db/stela/server/internal/partitions/snapshots"
)

// reopened is the number of an aborted transaction that is open again because its marker is lost.
// The index does not keep the real number, and this one matches no commit.
const reopened = math.MaxInt64

// truncateLost removes from a shard's partitions what the retained entries do not hold.
func (r *repair) truncateLost(shard record.Shard) error {
	retained, err := r.retainedOffsets(shard)
	if err != nil {
		return err
	}
	return r.update(func(batch *index.Batch) error {
		err := r.scan(shard, []byte{kinds.RowPartition}, func(key, value []byte) error {
			id, ok := layout.ParsePartitionKey(key)
			row, err := layout.ParsePartitionRow(value)
			if err != nil || !ok {
				return err
			}
			r.used.NextPartition = max(r.used.NextPartition, id+1)
			if row.Dropped {
				r.used.Dropped = append(r.used.Dropped, id)
				return nil
			}
			r.hasTransactional = r.hasTransactional || row.Transactional
			if row.Converted {
				r.used.Converted = append(r.used.Converted, id)
			}
			if row.ColdEnd > 0 {
				r.used.Tiered = append(r.used.Tiered, id)
			}
			if r.isUnknown(id) {
				r.UnknownPartitions++
			}
			return r.truncatePartition(batch, shard, id, &row, retained[id])
		})
		if err == nil {
			err = r.reconcileQueues(batch, shard)
		}
		if err == nil {
			err = r.reconcileErasedRecords(batch, shard, retained)
		}
		if err != nil {
			return err
		}
		return r.reconcileStreams(batch, shard, retained)
	})
}

// retainedOffsets returns the offsets that the log and the tier have of a shard's partitions.
func (r *repair) retainedOffsets(shard record.Shard) (map[record.Partition]snapshots.Ranges, error) {
	if !r.TrustsIndex {
		return snapshots.Shard{ID: shard, Index: r.Index}.RetainedOffsets(r.Entries(shard))
	}
	retained := map[record.Partition]snapshots.Ranges{}
	return retained, r.scan(shard, []byte{kinds.RowPartition}, func(key, value []byte) error {
		id, ok := layout.ParsePartitionKey(key)
		row, err := layout.ParsePartitionRow(value)
		if err != nil || !ok {
			return err
		}
		last, found, err := r.Index.LastRun(id)
		if found {
			row.HighWatermark = max(row.HighWatermark, last.Last+1)
		}
		if row.HighWatermark > 0 {
			retained[id] = snapshots.Ranges{{Last: row.HighWatermark - 1}}
		}
		return err
	})
}

// skipLeftovers keeps a rebuild of the index from taking a shard's leftovers for applied entries.
func (r *repair) skipLeftovers(shard record.Shard) error {
	return r.update(func(batch *index.Batch) error {
		for _, entry := range r.Leftovers[shard] {
			batch.Put(shard, layout.SkippedKey(entry), nil)
		}
		return nil
	})
}

// noteTimestamp counts the timestamp of a partition's last run towards the age of the directory.
func (r *repair) noteTimestamp(shard record.Shard, millis int64) {
	stamp := time.UnixMilli(millis)
	// A producer's clock may be ahead, which would hide the directory's age for good.
	if millis <= 0 || time.Until(stamp) >= time.Minute || !stamp.After(r.NewestByShard[shard]) {
		return
	}
	if r.NewestByShard == nil {
		r.NewestByShard = map[record.Shard]time.Time{}
	}
	if r.NewestByShard[shard] = stamp; stamp.After(r.Newest) {
		r.Newest = stamp
	}
}

// truncatePartition makes a partition end before the newest records that it has lost, so that their
// offsets are assigned again. A partition that has lost all records begins where it ended. It may
// have lost older records too, if they were rewritten or damaged: it keeps a gap there, as do its
// streams, and is compacted again from its start.
func (r *repair) truncatePartition(batch *index.Batch, shard record.Shard, id record.Partition, row *layout.PartitionRow, kept snapshots.Ranges) error {
	last, _, err := r.Index.LastRun(id)
	if err != nil {
		return err
	}
	r.noteTimestamp(shard, last.MaxTimestamp)
	next, end := max(row.HighWatermark, last.Last+1), row.LogStart
	if len(kept) > 0 {
		end = max(end, kept.Newest().Last+1)
	}
	from := row.LogStart
	for _, present := range kept {
		if present.First > from {
			r.addLoss(id, from, present.First)
			row.Rewritten, row.HasGaps = true, true // Only in a rewritten partition do readers expect gaps.
		}
		from = max(from, present.Last+1)
	}
	if row.Rewritten {
		row.Compacted = cleaner.Compacted{}
		batch.Put(shard, layout.PartitionKey(id), row.Append(nil))
	}
	if r.ends[id] = end; end >= next {
		return nil
	}
	r.addLoss(id, end, next)
	r.truncated[id] = true
	if row.HighWatermark = end; len(kept) == 0 {
		row.LogStart, row.HighWatermark, row.TimestampFloor = next, next, max(row.TimestampFloor, last.MaxTimestamp)
	}
	batch.Put(shard, layout.PartitionKey(id), row.Append(nil))
	r.ends[id] = row.HighWatermark
	batch.DropEpochsFrom(id, row.HighWatermark)
	if !row.Transactional {
		return nil
	}
	return r.truncateTransactions(batch, shard, id, row.HighWatermark)
}

// reportDiscarded lists the lost records that the index has never known.
func (r *repair) reportDiscarded() {
	for _, id := range slices.Sorted(maps.Keys(r.DiscardedEnds)) {
		if from, to := r.ends[id], r.DiscardedEnds[id]; from < to {
			r.addLoss(id, from, to)
		}
	}
}

func (r *repair) reportEnds() {
	r.Ends = map[string][]record.Offset{}
	for topic := range r.view.Topics() {
		for _, p := range topic.Partitions {
			r.Ends[topic.Name] = append(r.Ends[topic.Name], r.ends[p.Partition])
		}
	}
}

func (r *repair) addLoss(partition record.Partition, from, to record.Offset) {
	if topic, number := r.view.Partition(partition); topic != nil {
		r.Records = append(r.Records, LostRange{Topic: topic.Name, Partition: number, From: from, To: to})
	}
}

// truncateTransactions forgets the transactions that began at or after a partition's new end. An
// aborted transaction that has lost only its later part is open again, so that it gets a new marker
// and its records stay hidden.
func (r *repair) truncateTransactions(batch *index.Batch, shard record.Shard, partition record.Partition, end record.Offset) error {
	err := r.scan(shard, producers.AppendPartition(nil, partition), func(key, value []byte) error {
		state, err := producers.ParseState(value)
		if err == nil && state.Transaction.Number != 0 && state.Transaction.First >= end {
			state.Transaction = producers.Transaction{}
			batch.Put(shard, key, state.Append(nil))
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("producers of partition %d: %w", partition, err)
	}
	return r.scan(shard, layout.AbortedPrefix(partition), func(key, value []byte) error {
		chunk, err := layout.ParseAborted(value)
		if err != nil {
			return fmt.Errorf("partition %d: %w", partition, err)
		}
		var left []byte
		for _, aborted := range chunk {
			switch {
			case aborted.Last < end:
				left = aborted.Append(left)
			case aborted.First < end:
				producer := producers.Key{Partition: partition, ID: aborted.ProducerID}
				state, err := producers.Load(r.Index, shard, producer)
				if err != nil {
					return err
				}
				state.Transaction = producers.Transaction{Number: reopened, First: aborted.First}
				batch.Put(shard, producer.Append(nil), state.Append(nil))
			}
		}
		if len(left) == 0 {
			batch.Delete(shard, key)
		} else if len(left) < len(value) {
			batch.Put(shard, key, left)
		}
		return nil
	})
}
