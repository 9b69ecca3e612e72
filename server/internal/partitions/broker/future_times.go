package broker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// sliceReadTimeout bounds how long the cleaner waits for all records of one slice.
const sliceReadTimeout = time.Minute

// MaxTimestamp implements cleaner.Times.
func (s *shard) MaxTimestamp(partition record.Partition) int64 {
	p := s.broker.partitions.get(partition, s)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.load() != nil || len(p.recent) == 0 {
		return layout.NoTimestamp
	}
	return p.recent[len(p.recent)-1].MaxTimestamp
}

// StoredAt implements cleaner.Times.
func (s *shard) StoredAt(run *index.Run) (int64, error) {
	if run.IsCold() {
		slice, err := layout.SliceOf(s.broker.config.Index, s.id, run)
		return slice.WrittenAt, err
	}
	tail, f, err := s.readTail(run)
	if err != nil {
		return 0, err
	}
	defer f.Release()
	footer, err := record.ParseFooter(tail)
	if err != nil {
		return 0, fmt.Errorf("entry %d: %w", run.Index, err)
	}
	stamp, err := layout.StampOf(footer)
	return stamp.Time, err
}

// LatestRecord implements cleaner.Times. Its offset is the last one of the record's batch, unless that batch begins before from.
func (s *shard) LatestRecord(ctx context.Context, run *index.Run, from record.Offset) (offset record.Offset, timestamp int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, sliceReadTimeout)
	defer cancel()
	offset, timestamp = -1, layout.NoTimestamp
	current := *run // The visit replaces it if it has been rewritten.
	want := span{from: max(from, run.First), to: run.Last + 1}
	_, err = s.broker.partitions.get(run.Partition, s).visitRun(ctx, &current, want, func(_ *index.Run, batch record.Batch) (bool, error) {
		switch {
		case batch.IsControl() || batch.LastOffset() < from || batch.MaxTimestamp() <= timestamp:
		case batch.BaseOffset() >= from:
			offset, timestamp = batch.LastOffset(), batch.MaxTimestamp()
		default:
			for r, err := range s.broker.decompressor.records(batch) {
				if err != nil {
					return false, err
				}
				if batch.Offset(&r) >= from && batch.Timestamp(&r) > timestamp {
					offset, timestamp = batch.Offset(&r), batch.Timestamp(&r)
				}
			}
		}
		return batch.LastOffset() < run.Last, nil
	})
	return offset, timestamp, err
}

// WatchTimes implements cleaner.Times.
func (s *shard) WatchTimes(ctx context.Context, generation uint64, partition record.Partition) error {
	return s.commitComposed(ctx, generation, partition, func(p *sequencePartition) []byte {
		p.latest = layout.NoTimestamp
		return nil
	})
}

// LowerTimes implements cleaner.Times.
func (s *shard) LowerTimes(ctx context.Context, generation uint64, bounds cleaner.TimeBounds, toEnd bool) error {
	bounds.Bounds = slices.Clone(bounds.Bounds) // The sequencer may change them after a timeout.
	return s.commitComposed(ctx, generation, bounds.Partition, func(p *sequencePartition) []byte {
		if toEnd && p.endOffset-1 > bounds.Bounds[len(bounds.Bounds)-1].Last {
			bounds.Add(p.endOffset-1, p.latest)
		}
		return (*layout.TimeBounds)(&bounds).Append(nil)
	})
}

// commitComposed commits an entry of its own, whose commands the sequencer makes from its state of a partition.
func (s *shard) commitComposed(ctx context.Context, generation uint64, partition record.Partition, compose func(*sequencePartition) []byte) error {
	return s.commitAlone(ctx, sequencerItem{
		state: s.broker.partitions.get(partition, s), generation: generation, frame: s.broker.config.Pool.Get(0), compose: compose,
	}, func() {})
}

// applyTimeBounds lowers the times of a partition's runs, and of all that copies them.
func (m *shardStateMachine) applyTimeBounds(e *replication.Committed, body []byte) error {
	bounds, err := layout.ParseTimeBounds(body)
	if err != nil {
		return err
	}
	db, p := m.shard.broker.config.Index, m.shard.broker.partitions.get(bounds.Partition, m.shard)
	a, err := m.loadPartition(p)
	if err != nil || p.row.Dropped {
		return err
	}
	runs, err := bounds.LowerRuns(db, m.batch, e.Index)
	if err != nil || len(runs) == 0 {
		return err
	}
	for i := 0; i < len(runs) && runs[i].IsCold(); i++ {
		slice, err := layout.SliceOf(db, m.shard.id, &runs[i])
		if err != nil {
			return err
		}
		slice.MaxTimestamp = runs[i].MaxTimestamp
		m.batch.Put(m.shard.id, layout.SliceKey(&runs[i]), slice.Append(nil))
	}
	a.maxTimestamp = bounds.Lower(a.endOffset-1, a.maxTimestamp)
	floor := min(p.row.TimestampFloor, runs[0].MaxTimestamp)
	m.putRow(p, e.Index, func(row *layout.PartitionRow) {
		row.TimestampFloor = floor
		for i := range p.recent {
			p.recent[i].MaxTimestamp = bounds.Lower(p.recent[i].Last, p.recent[i].MaxTimestamp)
		}
	})
	return nil
}

// keepLowered gives a run the time of the last run that it replaces, if that was lowered after the leader had read it.
func (m *shardStateMachine) keepLowered(run *index.Run) error {
	if !m.supports(meta.TimeBounds) {
		return nil
	}
	replaced, err := m.shard.broker.config.Index.Runs(run.Partition, run.Last, 1, nil)
	if len(replaced) > 0 {
		run.MaxTimestamp = min(run.MaxTimestamp, replaced[0].MaxTimestamp)
	}
	return err
}
