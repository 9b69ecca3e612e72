package timers

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Held inputs are tried again after these times, because another instance may have fired or cancelled their timer.
const (
	commandRecheck = 50 * time.Millisecond
	inputRecheck   = 5 * time.Second
)

// A Task is an input that can be held.
type Task interface{ Turn() *Turn }

// Holds keeps the inputs that wait for a timer, outside the queues of their streams, so that earlier inputs can pass
// them. Only the goroutine that works on a stream may call Blocks, Add and Take for it.
type Holds[T Task] struct {
	horizon *Horizon
	fire    func(Timer)
	wake    func(stream string)

	count atomic.Int64  // of the held tasks
	added chan struct{} // has an element after an Add

	mu      sync.Mutex // guards streams and its values
	streams map[string]*hold[T]
}

// A hold has the waiting tasks of one stream.
type hold[T Task] struct {
	tasks      []T
	partitions map[inputPartition]bool // of the records among the tasks
	timer      *Timer                  // the earliest one that a task waits for
	waiter     *Turn                   // of the task that has found this timer
	isQueued   bool                    // The timer is in the stream's queue.
	recheck    time.Time
	isWoken    bool // The stream has been asked to try the tasks again.
}

type inputPartition struct {
	topic  string
	number int32
}

// NewHolds returns empty holds. fire has to queue a timer, and wake has to make a stream's goroutine call Take.
func NewHolds[T Task](horizon *Horizon, fire func(Timer), wake func(stream string)) *Holds[T] {
	return &Holds[T]{horizon: horizon, fire: fire, wake: wake, added: make(chan struct{}, 1), streams: map[string]*hold[T]{}}
}

// Len returns the number of held tasks.
func (h *Holds[T]) Len() int { return int(h.count.Load()) }

// Blocks reports whether a task must not overtake those that its stream holds, and sets the turn's Behind like Order.Blocks.
func (h *Holds[T]) Blocks(stream string, turn *Turn) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.streams[stream]
	if s == nil || turn.At.IsZero() || turn.At.Before(s.timer.Due) && !s.partitions[inputPartition{turn.Topic, turn.Partition}] {
		return false
	}
	turn.Behind = s.timer
	return true
}

// Add holds a task that is blocked.
func (h *Holds[T]) Add(stream string, task T) {
	turn, now := task.Turn(), time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.streams[stream]
	if s == nil {
		s = &hold[T]{partitions: map[inputPartition]bool{}, recheck: now.Add(inputRecheck)}
		h.streams[stream] = s
	}
	if s.timer == nil || turn.Behind.Due.Before(s.timer.Due) {
		s.timer, s.waiter, s.isQueued = turn.Behind, turn, h.horizon.Covers(turn.Behind)
		if s.isQueued {
			h.fire(*s.timer)
		}
	}
	s.tasks = append(s.tasks, task)
	if turn.Topic != "" {
		s.partitions[inputPartition{turn.Topic, turn.Partition}] = true
	}
	if soon := now.Add(commandRecheck); !turn.Deadline.IsZero() && soon.Before(s.recheck) {
		s.recheck = soon
	}
	h.count.Add(1)
	select {
	case h.added <- struct{}{}:
	default:
	}
}

// Take removes and returns the tasks of a stream. The caller decides on them together with some timers that have
// reached the stream's queue. If the tasks have waited for one of those, that is its turn, even if it stays pending.
func (h *Holds[T]) Take(stream string, queued []Timer) []T {
	if h.Len() == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.streams[stream]
	if s == nil {
		return nil
	}
	if slices.ContainsFunc(queued, func(t Timer) bool { return t.is(s.timer.Key, s.timer.Due) }) {
		// The other tasks find the timer's note. Without one, each of them becomes the waiter in turn.
		s.waiter.Pass(*s.timer)
	}
	delete(h.streams, stream)
	h.count.Add(-int64(len(s.tasks)))
	return s.tasks
}

// Close removes and returns all tasks. No stream may be worked on any more.
func (h *Holds[T]) Close() (tasks []T) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.streams {
		tasks = append(tasks, s.tasks...)
	}
	clear(h.streams)
	h.count.Store(0)
	return tasks
}

// Run fires the timers that tasks wait for, until ctx ends. It does so on any instance, and ahead of the Loop, so a
// command waits neither for a dead owner nor for the timers of other streams.
func (h *Holds[T]) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.added:
		}
		for h.Len() > 0 {
			if awaited := h.tend(); len(awaited) > 0 {
				h.horizon.Advance(ctx, awaited)
				h.tend()
			}
			if !pause(ctx) {
				return
			}
		}
	}
}

// tend queues the timers that the horizon covers, and returns the others.
func (h *Holds[T]) tend() (awaited []Timer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	for stream, s := range h.streams {
		if s.isQueued {
			continue
		}
		if s.isQueued = h.horizon.Covers(s.timer); s.isQueued {
			h.fire(*s.timer)
			continue
		}
		awaited = append(awaited, *s.timer)
		if !s.isWoken && now.After(s.recheck) {
			s.isWoken = true
			h.wake(stream)
		}
	}
	return awaited
}
