package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// read returns a run's batches. The caller releases the frame, which is nil with an error.
func (s *shard) read(run *index.Run) ([]byte, *frame.Frame, error) {
	b, f, err := s.entries.ReadRun(run)
	return s.logReadError(run, b, f, err)
}

// readForFetch is read for a consumer, which needs the leader epoch of the run.
func (s *shard) readForFetch(run *index.Run, method readMethod) (b []byte, f *frame.Frame, err error) {
	switch method {
	case readEntries:
		b, f, err = s.entries.ReadInEntry(run)
	case readExtents:
		b, f, err = s.entries.ReadSequential(run.Index, run.Position, run.Start, run.Bytes)
	case readRuns:
		b, f, err = s.entries.ReadRun(run)
	}
	if err != nil {
		return s.logReadError(run, b, f, err)
	}
	if len(b) < record.BatchHeaderBytes || record.Batch(b).LeaderEpoch() == run.Term.Epoch() {
		return b, f, nil
	}
	defer f.Release()
	return s.copyWithEpoch(b, run.Term.Epoch())
}

// copyWithEpoch returns a copy of batches with another leader epoch. A rewritten batch is stored with the epoch of the leader that
// rewrote it, by which the log checks it. Consumers get that of the run: they order positions by epoch first, so epochs must not fall.
func (s *shard) copyWithEpoch(batches []byte, epoch int32) ([]byte, *frame.Frame, error) {
	f := s.broker.config.Pool.Get(len(batches))
	copy(f.Bytes(), batches)
	for rest := f.Bytes(); len(rest) > 0; {
		batch, after, err := record.NextBatch(rest)
		if err != nil {
			f.Release()
			return nil, nil, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		batch.Stamp(batch.BaseOffset(), epoch)
		rest = after
	}
	return f.Bytes(), f, nil
}

// readTail returns the footer of a run's entry. The caller releases the frame, which is nil with an error.
func (s *shard) readTail(run *index.Run) ([]byte, *frame.Frame, error) {
	b, f, err := s.entries.ReadTail(run.Index, run.Position)
	return s.logReadError(run, b, f, err)
}

// errMoved says that a run was rewritten, and its segment removed, after it was looked up.
var errMoved = errors.New("the run was rewritten meanwhile")

// logReadError logs the error of a read, which clients see only as ErrStorage.
func (s *shard) logReadError(run *index.Run, b []byte, f *frame.Frame, err error) ([]byte, *frame.Frame, error) {
	if err != nil {
		if now, lookupError := s.broker.config.Index.Runs(run.Partition, run.First, 1, nil); lookupError == nil && len(now) > 0 && now[0].First <= run.First && now[0].Position != run.Position {
			return nil, nil, errMoved
		}
		s.broker.logger.Error("cannot read stored batches", "shard", s.id, "partition", run.Partition, "offset", run.First, "error", err)
		return nil, nil, fmt.Errorf("read offsets %d to %d: %w: %w", run.First, run.Last, apierr.ErrStorage, err)
	}
	return b, f, nil
}

// A batchVisitor returns whether it wants the next batch.
type batchVisitor func(*index.Run, record.Batch) (bool, error)

// visitOnly skips the batches outside a part of a run, which may be replaced by the whole if that moves.
func visitOnly(part index.Run, visit batchVisitor) batchVisitor {
	return func(run *index.Run, batch record.Batch) (bool, error) {
		if !part.Holds(batch.BaseOffset()) {
			return true, nil
		}
		return visit(run, batch)
	}
}

// splitDamaged returns a run for each batch from an offset on, if a read of several batches has failed
// for damage that no node could repair. The intact ones then stay readable, as they were before the cleaner joined them.
func (s *shard) splitDamaged(run *index.Run, from record.Offset, cause error) (parts []index.Run) {
	if cause == nil || run.IsCold() || !log.IsDamage(cause) {
		return nil
	}
	tail, f, err := s.entries.ReadTail(run.Index, run.Position)
	if err != nil {
		return nil
	}
	defer f.Release()
	footer, _ := record.ParseFooter(tail) // After an error it has no batches.
	for i := range footer.BatchCount() {
		if row := footer.Batch(i); row.Partition == run.Partition && run.Holds(row.BaseOffset) && row.NextOffset() > from && row.Bytes < run.Bytes {
			part := *run
			part.First, part.Last, part.Start, part.Bytes = row.BaseOffset, row.NextOffset()-1, row.Position, row.Bytes
			parts = append(parts, part)
		}
	}
	return parts
}

// eachRun calls visit for the batches of all runs from the one that contains offset on, until it returns false.
func (p *partitionState) eachRun(ctx context.Context, offset record.Offset, visit batchVisitor) error {
	var runs []index.Run
	for {
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w", apierr.ErrTimedOut, ctx.Err())
		}
		var err error
		if runs, err = p.shard.broker.config.Index.Runs(p.id, offset, maxRunsPerLookup, runs[:0]); err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if len(runs) == 0 {
			return nil
		}
		for i := range runs {
			more, err := p.visitRun(ctx, &runs[i], span{from: offset, to: offset + 1}, visit)
			if err != nil || !more {
				return err
			}
		}
		offset = runs[len(runs)-1].Last + 1
	}
}

// visitRun calls visit for the batches of a run, until it returns false. It reports whether there may be more.
func (p *partitionState) visitRun(ctx context.Context, run *index.Run, want span, visit batchVisitor) (bool, error) {
	if run.IsCold() {
		return p.visitCold(ctx, run, want, visit)
	}
	stored, held, err := p.shard.read(run)
	if err == nil {
		defer held.Release()
		return visitBatches(run, stored, visit)
	}
	if parts := p.shard.splitDamaged(run, want.from, err); parts != nil {
		for i := range parts {
			if more, err := p.visitRun(ctx, &parts[i], want, visitOnly(parts[i], visit)); err != nil || !more {
				return false, err
			}
		}
		return true, nil
	}
	if !errors.Is(err, errMoved) {
		return false, err
	}
	runs, lookupError := p.shard.broker.config.Index.Runs(p.id, run.First, 1, nil)
	if lookupError != nil || len(runs) == 0 {
		return false, fmt.Errorf("%w: %w", apierr.ErrStorage, errors.Join(err, lookupError))
	}
	*run = runs[0]
	return p.visitRun(ctx, run, want, visit)
}

func visitBatches(run *index.Run, stored []byte, visit batchVisitor) (bool, error) {
	for len(stored) > 0 {
		batch, rest, err := record.NextBatch(stored)
		if err != nil {
			return false, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if more, err := visit(run, batch); err != nil || !more {
			return false, err
		}
		stored = rest
	}
	return true, nil
}

// visitBatchAt calls visit with the stored batch that holds the first offset of a span, which is applied.
func (p *partitionState) visitBatchAt(ctx context.Context, at span, visit func(record.Batch) error) error {
	partition, offset := p.id, at.from
	runs, err := p.shard.broker.config.Index.Runs(partition, offset, 1, nil)
	if err != nil {
		return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	found := false
	for i := range runs {
		_, err := p.visitRun(ctx, &runs[i], at, func(_ *index.Run, batch record.Batch) (bool, error) {
			if batch.LastOffset() < offset {
				return true, nil
			}
			found = true
			return false, visit(batch)
		})
		if err != nil {
			return err
		}
	}
	if !found {
		return fmt.Errorf("partition %d has no batch at offset %d: %w", partition, offset, apierr.ErrStorage)
	}
	return nil
}
