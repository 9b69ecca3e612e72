package broker

import (
	"context"
	"errors"
	"iter"
	"math"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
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
type span struct {
	from, to record.Offset
	noWait   bool // see tier.Request
}

// visitCold is visitRun for a cold run. It may go on beyond the span, for as long as visit asks for more.
func (p *partitionState) visitCold(ctx context.Context, run *index.Run, want span, visit batchVisitor) (more bool, err error) {
	request := tier.Request{Shard: p.shard.id, Run: run, From: want.from, To: want.to, NoWait: want.noWait}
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
		if request.From = blocks.Last + 1; request.From >= request.To {
			request.To = math.MaxInt64
		}
	}
	return more, err
}

// prefetch loads the cold blocks that have these offsets, in parallel. The reads that follow report errors.
func (p *partitionState) prefetch(ctx context.Context, offsets iter.Seq[record.Offset]) {
	end := p.coldEnd()
	if end == 0 {
		return
	}
	loads, ctx := errgroup.WithContext(ctx)
	loads.SetLimit(maxPrefetches)
	for offset := range offsets {
		if offset < end && ctx.Err() == nil {
			loads.Go(func() error { return p.visitBatchAt(ctx, span{from: offset}, func(record.Batch) error { return nil }) })
		}
	}
	_ = loads.Wait()
}

// readCold is readForFetch for the part of a cold run from an offset on, to which it narrows the run.
func (f *fetchPass) readCold(ctx context.Context, p *partitionState, run *index.Run, offset record.Offset, room int) ([]byte, *frame.Frame, error) {
	blocks, err := f.broker.tier.Read(ctx, tier.Request{
		Shard: p.shard.id, Run: run, From: offset, To: math.MaxInt64, MaxBytes: room, NoWait: !f.awaitCold || f.bytes > 0,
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

var errNoMemory = errors.New("the fetch has no more memory")

// A coldRetry rejects a batch that may repeat cold events, since the sequencer must not wait for them.
type coldRetry struct {
	error

	offset record.Offset
}

func (c coldRetry) Unwrap() error { return c.error }

// readWithoutWait implements streams.Config.ReadBatch.
func (s *shard) readWithoutWait(partition record.Partition, offset record.Offset, visit func(record.Batch) error) error {
	p := s.broker.partitions.get(partition, s)
	err := p.visitBatchAt(context.Background(), span{from: offset, noWait: true}, visit)
	if err != nil && offset < p.coldEnd() {
		return coldRetry{err, offset}
	}
	return err
}
