package broker

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
)

// A batchReader implements eventstore.BatchReader. It keeps the last run, since a joined one may
// hold many events of a stream.
type batchReader struct {
	partition *partitionState
	restores  uint64      // of the shard when planned was looked up
	planned   []index.Run // the local runs that are wanted next, in that order

	heldRun
}

func (r replica) OpenBatches() eventstore.BatchReader { return &batchReader{partition: r.state} }

func (r *batchReader) Prefetch(ctx context.Context, offsets iter.Seq[record.Offset]) {
	p, bytes := r.partition, 0
	p.prefetch(ctx, offsets)
	r.planned, r.restores = nil, p.shard.Restores()
	coldEnd := p.coldEnd()
	for offset := range offsets {
		had := len(r.planned)
		if offset < coldEnd || had > 0 && r.planned[had-1].Holds(offset) {
			continue
		}
		r.planned, _ = p.shard.broker.config.Index.Runs(p.id, offset, 1, r.planned) // ReadBatch meets the error again.
		if len(r.planned) == had {
			break
		}
		if bytes += int(r.planned[had].Bytes); bytes >= maxScanAheadBytes {
			break
		}
	}
	p.shard.entries.Announce(r.planned, bytes)
}

func (r *batchReader) ReadBatch(ctx context.Context, offset record.Offset, visit func(record.Batch) error) error {
	if r.stored == nil || !r.run.Holds(offset) {
		r.load(offset)
	}
	if r.stored == nil { // The run is not planned, or is cold, moved or damaged.
		return r.partition.visitBatchAt(ctx, span{from: offset}, visit)
	}
	batch, _, err := sliceBatches(r.stored, offset, 0, true)
	switch {
	case err != nil:
		return err
	case len(batch) == 0:
		return fmt.Errorf("partition %d has no batch at offset %d: %w", r.partition.id, offset, apierr.ErrStorage)
	}
	return visit(batch)
}

// load reads the planned run that holds an offset, or leaves stored nil.
func (r *batchReader) load(offset record.Offset) {
	r.Close()
	s := r.partition.shard
	at := slices.IndexFunc(r.planned, func(run index.Run) bool { return run.Holds(offset) })
	if at < 0 || r.planned[at].IsCold() || r.restores != s.Restores() {
		return
	}
	r.read(s, &r.planned[at], true)
	r.planned = r.planned[at+1:]
}
