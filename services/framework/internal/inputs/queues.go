package inputs

import (
	"context"
	"sync"

	"github.com/stela-db/stela/internal/stack"
)

// Limits of the queues.
const (
	MaxBatch         = 500 // tasks that are decided on and appended together
	MaxActiveStreams = 512 // processed concurrently; the client sends their appends in shared requests
)

// Queues process the tasks of one stream in order, and different streams concurrently. An idle stream uses no
// memory.
type Queues[T any] struct {
	ctx    context.Context // of the session; work returns when it ends
	work   func(ctx context.Context, stream string, tasks []T)
	active chan struct{} // one slot per stream in progress
	idle   chan struct{} // one slot per goroutine that waits for next
	next   chan string   // passes a stream to such a goroutine
	wait   sync.WaitGroup

	mu     sync.Mutex // guards queues, closed
	queues map[string][]T
	closed bool
}

// NewQueues returns queues that pass the tasks of a stream to work, some at a time.
func NewQueues[T any](ctx context.Context, work func(ctx context.Context, stream string, tasks []T)) *Queues[T] {
	return &Queues[T]{
		ctx: ctx, work: work, queues: map[string][]T{},
		active: make(chan struct{}, MaxActiveStreams), idle: make(chan struct{}, MaxActiveStreams), next: make(chan string),
	}
}

// Enqueue queues a task, and returns false if the queues are closed. It may start a goroutine, which Close waits for.
func (q *Queues[T]) Enqueue(stream string, t T) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	queue, running := q.queues[stream]
	q.queues[stream] = append(queue, t)
	if running {
		return true
	}
	select {
	case q.next <- stream:
	default:
		q.wait.Go(func() { q.runStreams(stream) })
	}
	return true
}

// runStreams processes a stream and then waits for others, because growing the stack of a new
// goroutine costs a fifth of a decision.
func (q *Queues[T]) runStreams(stream string) {
	for more := true; more; <-q.idle {
		stack.Grow()
		q.run(stream)
		select {
		case q.idle <- struct{}{}:
			stream, more = <-q.next
		default:
			return
		}
	}
}

// Close rejects further tasks and waits for the queued ones.
func (q *Queues[T]) Close() {
	q.mu.Lock()
	q.closed = true
	close(q.next)
	q.mu.Unlock()
	q.wait.Wait()
}

func (q *Queues[T]) run(stream string) {
	q.active <- struct{}{}
	defer func() { <-q.active }()
	for {
		tasks := q.nextBatch(stream)
		if len(tasks) == 0 {
			return
		}
		q.work(q.ctx, stream, tasks)
	}
}

// Yield lets work give up its slot until it calls Resume.
func (q *Queues[T]) Yield() { <-q.active }

// Resume waits for a slot.
func (q *Queues[T]) Resume() { q.active <- struct{}{} }

// nextBatch removes and returns the next tasks of a stream. If there are none, it removes the stream.
func (q *Queues[T]) nextBatch(stream string) []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue := q.queues[stream]
	if len(queue) == 0 {
		delete(q.queues, stream)
		return nil
	}
	n := min(len(queue), MaxBatch)
	q.queues[stream] = queue[n:]
	return queue[:n:n]
}
