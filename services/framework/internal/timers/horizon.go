package timers

import (
	"context"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
)

// pollPeriod is the time between two checks whether the inputs have reached a timer.
const pollPeriod = 10 * time.Millisecond

// A Mark has the ends of the input topics. Every input that was written before At is below them.
type Mark struct {
	At  time.Time
	End client.Offsets
}

// Inputs are the input topics of an entity.
type Inputs interface {
	// Mark asks the log for a mark. It reports a failure to the operator, and returns nil.
	Mark(ctx context.Context) *Mark
	// Partition returns the partition of a stream of the entity, and false while that is unknown.
	Partition(stream string) (int32, bool)
	// Reached returns a time before which all inputs for a partition of the entity are decided on, parked, or in
	// the queues of this instance. That is the mark's time once they have reached its end.
	Reached(partition int32, m *Mark) time.Time
}

// A Horizon knows up to which due time timers can fire without overtaking an input. Otherwise an order that was paid
// during an outage would be cancelled as unpaid. The horizon of an entity without inputs is nil, and covers every timer.
type Horizon struct {
	inputs Inputs

	mu         sync.Mutex // guards all below
	latest     *Mark
	partitions map[int32]*reach
}

// A reach is the horizon of one partition of the entity.
type reach struct {
	until time.Time // It never goes back, because inputs stay in their queues when a partition changes its owner.
	goal  *Mark     // It stays until it is reached, since a busy service never reaches the latest mark.
}

// NewHorizon returns a horizon that covers no timer yet.
func NewHorizon(inputs Inputs) *Horizon {
	return &Horizon{inputs: inputs, partitions: map[int32]*reach{}}
}

// Covers reports whether a timer can be queued now.
func (h *Horizon) Covers(t *Timer) bool {
	if h == nil {
		return true
	}
	partition, known := h.inputs.Partition(t.Stream)
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.partitions[partition]
	return known && r != nil && !t.Due.After(r.until)
}

// Advance moves the horizon towards some due timers, as far as the inputs allow. It asks the log at most once.
func (h *Horizon) Advance(ctx context.Context, due []Timer) {
	if h == nil {
		return
	}
	wanted := map[int32]time.Time{}
	for i := range due {
		if partition, known := h.inputs.Partition(due[i].Stream); known && due[i].Due.After(wanted[partition]) {
			wanted[partition] = due[i].Due
		}
	}
	if !h.pursue(wanted, nil) {
		if m := h.inputs.Mark(ctx); m != nil {
			h.pursue(wanted, m)
		}
	}
}

// pursue follows the inputs of some partitions. It returns false if one of them needs a newer mark.
func (h *Horizon) pursue(wanted map[int32]time.Time, fresh *Mark) (hasMarks bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if fresh != nil {
		h.latest = fresh
	}
	hasMarks = true
	for partition, due := range wanted {
		r := h.partitions[partition]
		if r == nil {
			r = &reach{}
			h.partitions[partition] = r
		}
		for due.After(r.until) {
			if r.goal == nil && (h.latest == nil || due.After(h.latest.At)) {
				hasMarks = false
				break
			}
			if r.goal == nil {
				r.goal = h.latest
			}
			if reached := h.inputs.Reached(partition, r.goal); reached.After(r.until) {
				r.until = reached
			}
			if r.until.Before(r.goal.At) {
				break
			}
			r.goal = nil
		}
	}
	return hasMarks
}

// pause waits for the next check, and reports whether ctx has lasted.
func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pollPeriod):
		return true
	}
}
