package broker

import (
	"context"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/index"
)

// A heldRun keeps a local run in memory until Close, for a reader that picks single events out of it.
type heldRun struct {
	run    index.Run
	stored []byte       // the batches of run, perhaps split; nil if there is no run
	held   *frame.Frame // of stored, unless that is split
}

func (h *heldRun) is(run *index.Run) bool { return h.stored != nil && h.run == *run }

// read replaces the run. It leaves stored nil if the new one is cold, moved or damaged. A reader that wants only a
// part of the run says so with picks.
func (h *heldRun) read(s *shard, run *index.Run, picks bool) {
	h.Close()
	if h.run = *run; run.IsCold() {
		return
	}
	key, mayBeSplit := splitKey{*run, s.Restores()}, picks && run.Last-run.First >= minSplitRecords
	if mayBeSplit {
		if h.stored = s.broker.splitRuns.get(key); h.stored != nil {
			return
		}
	}
	stored, held, err := s.entries.ReadRun(run)
	if err != nil { // The caller falls back to visitRun, which meets the error again.
		return
	}
	if h.stored, h.held = stored, held; !mayBeSplit {
		return
	}
	if parts := s.broker.decompressor.split(stored); parts != nil {
		h.Close()
		h.stored = parts
		s.broker.splitRuns.put(key, parts)
	}
}

// visit is visitRun, without a read if the run is the one of the last call.
func (h *heldRun) visit(ctx context.Context, p *partitionState, run *index.Run, want span, visit batchVisitor) (bool, error) {
	if !h.is(run) {
		h.read(p.shard, run, want.from > run.First || want.to <= run.Last)
	}
	if h.stored == nil {
		return p.visitRun(ctx, run, want, visit)
	}
	return visitBatches(run, h.stored, visit)
}

func (h *heldRun) Close() {
	if h.held != nil {
		h.held.Release()
	}
	h.stored, h.held = nil, nil
}
