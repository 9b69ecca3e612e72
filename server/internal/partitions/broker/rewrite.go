package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// applyRewrite replaces the runs. When they have changed since the leader read them, all replicas skip the entry.
func (m *shardStateMachine) applyRewrite(e *replication.Committed, footer record.Footer, body []byte) error {
	r, err := layout.ParseRewrite(body)
	if err != nil {
		return err
	}
	p := m.shard.broker.partitions.get(r.Partition, m.shard)
	a, err := m.loadPartition(p)
	if err != nil {
		return err
	}
	run, err := r.Run(e, footer)
	if err != nil {
		return err
	}
	m.shard.broker.rewrittenBytes.Add(int64(run.Bytes) + int64(len(e.Tail)))
	if p.row.Dropped || r.Last < p.row.LogStart {
		return nil
	}
	allowed, indexes, err := allowsRewrite(&p.row, footer)
	if err == nil {
		err = m.keepLowered(&run)
	}
	if err != nil {
		return err
	}
	if !allowed || r.First < p.row.ColdEnd || r.Last >= a.endOffset || !m.batch.ReplaceRuns(run) {
		m.batch.Put(m.shard.id, layout.SkippedKey(e.Index), nil)
		return replication.ErrSkipped
	}
	floor, size := p.row.TimestampFloor, p.beginResizing()
	if err := size.removeAll(&run); err != nil {
		return err
	}
	m.putRow(p, e.Index, func(row *layout.PartitionRow) {
		row.TimestampFloor, row.Rewritten = floor, true
		p.unchanged = min(p.unchanged, run.First)
		if indexes {
			row.NextToIndex = r.Last + 1
		}
	})
	size.finish(&run)
	m.addToSegmentSummary(p, run, r.MaxTimestamp)
	m.rewrites = append(m.rewrites, appliedRun{p, run})
	if indexes {
		m.shard.eraser.OnUnknownChange(e.Index) // Retention and compaction have left dead records too.
		return m.applyNewVersions(footer)
	}
	return m.noteMovedEvents(footer, &run)
}

// noteMovedEvents tells the eraser where a rewrite leaves dead copies of events or of dead letters.
func (m *shardStateMachine) noteMovedEvents(footer record.Footer, run *index.Run) error {
	erasable := m.shard.broker.takesLetters(run.Partition)
	for command := range footer.Commands() {
		erasable = erasable || command.Kind == kinds.CommandAppendTime
	}
	if !erasable {
		return nil
	}
	return cleaner.EachRun(m.shard.broker.config.Index, run.Partition, run.First, run.Last+1, func(replaced *index.Run) (bool, error) {
		m.shard.eraser.OnRewrite(run.Index, replaced)
		return true, nil
	})
}

// publishRewrite puts a rewritten run in the place of the recent ones that it replaces.
func (p *partitionState) publishRewrite(run index.Run) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var recent []index.Run
	for _, r := range p.recent {
		if r.First > run.Last {
			recent = append(recent, r)
		}
	}
	if len(recent) == 0 || recent[0].First == run.Last+1 {
		recent = append([]index.Run{run}, recent...)
	}
	p.recent = append(p.recent[:0], recent[max(0, len(recent)-recentRuns):]...)
}

// applyCompacted notes how far a partition is compacted.
func (m *shardStateMachine) applyCompacted(e *replication.Committed, body []byte) error {
	partition, compacted, err := layout.ParseCompacted(body)
	if err != nil {
		return err
	}
	p := m.shard.broker.partitions.get(partition, m.shard)
	if _, err := m.loadPartition(p); err != nil || p.row.Dropped || p.row.Converted {
		return err
	}
	floor := p.row.TimestampFloor
	m.putRow(p, e.Index, func(row *layout.PartitionRow) {
		row.TimestampFloor, row.Rewritten, row.Compacted = floor, true, compacted
	})
	m.forgetAborted(p, compacted.Through) // their records are gone; the next pass removes their markers
	return nil
}

// TakeUnchanged implements cleaner.Shard.
func (s *shard) TakeUnchanged(partition record.Partition) (below record.Offset) {
	p := s.broker.partitions.get(partition, s)
	p.mu.Lock()
	defer p.mu.Unlock()
	below, p.unchanged = p.unchanged, math.MaxInt64
	return below
}

// Compacted implements cleaner.Shard.
func (s *shard) Compacted(partition record.Partition) (cleaner.Compacted, error) {
	p := s.broker.partitions.get(partition, s)
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.load()
	return p.row.Compacted, err
}

// Transactions implements cleaner.Shard.
func (s *shard) Transactions(partition record.Partition, from, to record.Offset) (record.Offset, []cleaner.Aborted, error) {
	p := s.broker.partitions.get(partition, s)
	p.mu.Lock()
	err := p.load()
	stable, transactions := p.stableOffset(), p.transactions
	p.mu.Unlock()
	if err != nil {
		return 0, nil, err
	}
	found, err := s.broker.abortedBetween(p, transactions, from, to)
	aborted := make([]cleaner.Aborted, len(found))
	for i, t := range found {
		aborted[i] = cleaner.Aborted{ProducerID: t.ProducerID, First: t.First, Last: t.Last}
	}
	return stable, aborted, err
}

// SetCompacted implements cleaner.Shard.
func (s *shard) SetCompacted(ctx context.Context, partition record.Partition, c cleaner.Compacted) error {
	return s.Commit(ctx, layout.AppendCompacted(nil, partition, &c))
}

// Rewrite implements cleaner.Shard.
func (s *shard) Rewrite(ctx context.Context, r *cleaner.Rewrite) error {
	command := layout.Rewrite{
		Partition: r.First.Partition, First: r.First.First, Last: r.Last.Last, Term: r.Last.Term, MaxTimestamp: r.Last.MaxTimestamp,
	}
	if err := command.CheckBatches(r.Batches); err != nil {
		return err
	}
	return s.replaceRuns(ctx, command.Partition, r, command.Append(nil))
}

// replaceRuns commits an entry of its own, with a command that precedes those of the rewrite.
func (s *shard) replaceRuns(ctx context.Context, partition record.Partition, r *cleaner.Rewrite, command []byte) error {
	bounded, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	p := s.broker.partitions.get(partition, s)
	unlock, err := s.lockEvents(bounded, p, r)
	if err != nil {
		return err
	}
	var storedAt int64
	if r.Count > 0 && len(r.Commands) == 0 { // The commands of events have their times.
		storedAt, _ = s.StoredAt(&r.Last) // If the entry is damaged, the records count as new, which only keeps them longer.
	}
	f := s.broker.config.Pool.Get(len(r.Batches))
	copy(f.Bytes(), r.Batches)
	return s.commitAlone(bounded, sequencerItem{
		state: p, generation: r.Generation, frame: f, commands: append(command, r.Commands...), bytes: int64(r.Bytes()), storedAt: storedAt,
	}, unlock)
}

// commitAlone commits an item in an entry of its own. It calls finished once the outcome is known, which may be after a timeout.
func (s *shard) commitAlone(ctx context.Context, item sequencerItem, finished func()) error {
	bounded, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	outcome := make(chan error, 1)
	item.rewrite, item.onCommit = true, func(err error) {
		finished()
		outcome <- err
	}
	s.enqueue([]sequencerItem{item})
	select {
	case err := <-outcome:
		return err
	case <-bounded.Done():
		return errors.Join(apierr.ErrTimedOut, bounded.Err())
	}
}

// lockEvents admits one rewrite of events at a time, until its outcome is known, and only if its runs
// are still those that were read. An outdated copy may hold events that are erased by now. It must not
// even be proposed, since replicas store an entry before they can skip it.
func (s *shard) lockEvents(ctx context.Context, p *partitionState, r *cleaner.Rewrite) (unlock func(), err error) {
	if len(r.Commands) == 0 && !p.converted.Load() && !s.broker.takesLetters(p.id) {
		return func() {}, nil
	}
	select {
	case s.eventRewrite <- struct{}{}:
	case <-ctx.Done():
		return nil, errors.Join(apierr.ErrTimedOut, ctx.Err())
	}
	unlock = func() { <-s.eventRewrite }
	if outdated, err := r.IsOutdated(s.broker.config.Index); err != nil || outdated {
		unlock()
		return nil, cmp.Or(err, fmt.Errorf("%w: %w", apierr.ErrNotLeader, errMoved)) // The caller leaves it to its next pass.
	}
	return unlock, nil
}

// ReadRun implements cleaner.Shard.
func (s *shard) ReadRun(run *index.Run) (batches []byte, release func(), err error) {
	var b []byte
	var f *frame.Frame
	if run.Bytes < smallRunBytes {
		b, f, err = s.entries.ReadRun(run)
	} else {
		b, f, err = s.entries.ReadUncached(run.Index, run.Position, run.Start, run.Bytes)
	}
	if b, f, err = s.logReadError(run, b, f, err); err != nil {
		return nil, nil, err
	}
	return b, func() { f.Release() }, nil
}
