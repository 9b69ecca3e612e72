package broker

import (
	"context"
	"errors"
	"iter"
	"math"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/patience"
	"github.com/stela-db/stela/server/tier"
)

// maxPrefetches is how many blocks one reader loads at the same time.
const maxPrefetches = 32

// coldEnd returns the offset before which the partition's records are in the tier, or 0.
func (p *partitionState) coldEnd() record.Offset {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.row.ColdEnd
}

// LocalStart returns the first offset that is on the nodes' disks.
func (p *Partition) LocalStart() (record.Offset, error) {
	start, err := p.LogStart()
	return max(start, p.state.coldEnd()), err
}

// A span says which offsets a reader wants, so that it need not download all of a cold run.
type span struct{ from, to record.Offset }

// visitCold is visitRun for a cold run. It may go on beyond the span, for as long as visit asks for more.
func (p *partitionState) visitCold(ctx context.Context, run *index.Run, want span, visit batchVisitor) (more bool, err error) {
	ctx, cancel := patience.Bound(ctx)
	defer cancel()
	// Many scans end in their first block, so only the second one starts the read-ahead.
	request := tier.Request{Shard: p.shard.id, Run: run, From: want.from, To: want.from + 1, NoWait: ctx.Err() != nil}
	part := *run
	for more = true; more && err == nil && request.From <= run.Last; {
		var blocks tier.Blocks
		if blocks, err = p.shard.broker.tier.Read(ctx, request); err != nil {
			return false, err
		}
		more, err = visitBatches(&part, blocks.Batches, func(part *index.Run, batch record.Batch) (bool, error) {
			part.Term = record.Term(batch.LeaderEpoch()) // A slice spans terms.
			return visit(part, batch)
		})
		blocks.Frame.Release()
		if request.From, request.To = blocks.Last+1, want.to; request.From >= request.To {
			request.To = math.MaxInt64
		}
	}
	return more, err
}

// prefetch loads the cold blocks that have these offsets, in parallel. The reads that follow report errors.
func (p *partitionState) prefetch(ctx context.Context, offsets iter.Seq[record.Offset]) {
	if p.coldEnd() == 0 {
		return
	}
	prefetchAll(ctx, func(yield func(*partitionState, record.Offset) bool) {
		offsets(func(offset record.Offset) bool { return yield(p, offset) })
	})
}

// prefetchAll is prefetch for several partitions. Without patience, it only starts the first downloads.
func prefetchAll(ctx context.Context, places iter.Seq2[*partitionState, record.Offset]) {
	loads, ctx := errgroup.WithContext(ctx)
	loads.SetLimit(maxPrefetches)
	started := 0
	for p, offset := range places {
		if started >= maxPrefetches && (ctx.Err() != nil || patience.IsOver(ctx)) {
			break
		}
		if offset < p.coldEnd() {
			started++
			loads.Go(func() error { return p.visitBatchAt(ctx, span{from: offset}, func(record.Batch) error { return nil }) })
		}
	}
	_ = loads.Wait()
}

// Prefetch loads the batches with these offsets in parallel, as far as they are cold.
func (p *Partition) Prefetch(ctx context.Context, offsets iter.Seq[record.Offset]) {
	p.state.prefetch(ctx, offsets)
}

// LookUpEach calls lookUp with 0 to count-1, and returns an error for each. The calls first run one by one,
// without waiting for the tier. Those that need it are then repeated in parallel.
func LookUpEach(ctx context.Context, count int, lookUp func(ctx context.Context, i int) error) []error {
	errs, impatient := make([]error, count), patience.None(ctx)
	for i := range errs {
		errs[i] = lookUp(impatient, i)
	}
	var cold errgroup.Group
	cold.SetLimit(maxPrefetches)
	for i := range errs {
		if errors.Is(errs[i], apierr.ErrLoading) {
			cold.Go(func() error {
				errs[i] = lookUp(ctx, i)
				return nil
			})
		}
	}
	_ = cold.Wait() // The errors are in errs.
	return errs
}

// ColdTime returns a time that the cold record at an offset is not newer than, or 0. It needs no download.
func (p *Partition) ColdTime(offset record.Offset) int64 {
	runs, err := p.state.shard.broker.config.Index.Runs(p.state.id, offset, 1, nil)
	if err != nil || len(runs) == 0 || !runs[0].IsCold() {
		return 0
	}
	return max(0, runs[0].MaxTimestamp)
}

// readCold is readForFetch for the part of a cold run from an offset on, to which it narrows the run.
func (f *fetchPass) readCold(ctx context.Context, p *partitionState, run *index.Run, offset record.Offset, room int) ([]byte, *frame.Frame, error) {
	to := record.Offset(math.MaxInt64)
	if f.noColdReadAhead {
		to = offset + 1
	}
	blocks, err := f.broker.tier.Read(ctx, tier.Request{
		Shard: p.shard.id, Run: run, From: offset, To: to, MaxBytes: room, MustFit: f.bytes > 0, NoWait: !f.awaitCold || f.bytes > 0,
	})
	if err != nil {
		return nil, nil, err
	}
	run.Last, run.Bytes = blocks.Last, uint32(len(blocks.Batches))
	if !f.reserveMemory(run) {
		blocks.Frame.Release()
		return nil, nil, errNoMemory
	}
	if 4*len(blocks.Batches) >= blocks.Frame.Memory() {
		return blocks.Batches, blocks.Frame, nil
	}
	// A slow client would hold much more memory than it has reserved.
	defer blocks.Frame.Release()
	copied := f.broker.config.Pool.Get(len(blocks.Batches))
	copy(copied.Bytes(), blocks.Batches)
	return copied.Bytes(), copied, nil
}

// coldErrorDelay keeps consumers from spinning during an outage of the tier. franz-go 1.22.2 repeats a fetch at
// once unless all its partitions have failed.
const coldErrorDelay = 100 * time.Millisecond

// delayColdError waits a little if a result has no batches because cold ones cannot be read.
func (r *FetchResult) delayColdError(ctx context.Context, request *FetchRequest) {
	for i := range r.Partitions {
		if err, p := r.Partitions[i].Err, &request.Partitions[i]; errors.Is(err, apierr.ErrStorage) && p.Offset < p.Partition.state.coldEnd() {
			if r.bytes() == 0 {
				_ = sleep.For(ctx, min(coldErrorDelay, request.MaxWait)) // The result is valid either way.
			}
			return
		}
	}
}

var errNoMemory = errors.New("the fetch has no more memory")

// streamsConfig returns the shard's stored events, of which each read waits this long for the tier.
func (s *shard) streamsConfig(wait time.Duration) *streams.Config {
	return &streams.Config{
		Index: s.broker.config.Index, Completed: &s.completedProposal, Records: s.broker.decompressor.records, HasGaps: s.hasGaps,
		ErasedBelow: func(partition record.Partition, key []byte) (int64, error) {
			start, err := s.broker.partitions.get(partition, s).streamStart(key)
			return start.Erased, err
		},
		ReadBatch: func(partition record.Partition, offset record.Offset, visit func(record.Batch) error) error {
			return s.broker.partitions.get(partition, s).visitBatchAt(patience.For(context.Background(), wait), span{from: offset}, visit)
		},
	}
}
