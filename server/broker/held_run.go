package broker

import (
	"context"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/index"
)

// A heldRun keeps a local run in memory until Close, for a reader that picks single events out of it.
type heldRun struct {
	run    index.Run
	stored []byte       // the batches of run
	held   *frame.Frame // of stored; nil if there is no run
}

func (h *heldRun) is(run *index.Run) bool { return h.held != nil && h.run == *run }

// read replaces the run. It leaves held nil if the new one is cold, moved or damaged.
func (h *heldRun) read(s *shard, run *index.Run) {
	h.Close()
	if h.run = *run; !run.IsCold() {
		h.stored, h.held, _ = s.entries.ReadRun(run) // The caller falls back to visitRun, which meets the error again.
	}
}

// visit is visitRun, without a read if the run is the one of the last call.
func (h *heldRun) visit(ctx context.Context, p *partitionState, run *index.Run, want span, visit batchVisitor) (bool, error) {
	if !h.is(run) {
		h.read(p.shard, run)
	}
	if h.held == nil {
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
