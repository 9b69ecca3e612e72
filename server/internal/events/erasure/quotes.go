package erasure

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// quotes are the dead letters about a shard's records that this node is storing.
type quotes struct {
	mu   sync.Mutex             // guards open
	open map[chan struct{}]bool // each is closed when its letters are stored
}

// Quote must precede the check whether the records of new dead letters are erased. This node then reports
// no purge until stored is called, so the leader's search finds the letters that the check has let pass.
func (e *Eraser) Quote() (stored func()) {
	q, done := &e.purger.quotes, make(chan struct{})
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open == nil {
		q.open = map[chan struct{}]bool{}
	}
	q.open[done] = true
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(q.open, done)
		close(done)
	}
}

// await waits for the letters that were begun before the call.
func (q *quotes) await(ctx context.Context) error {
	q.mu.Lock()
	open := slices.Collect(maps.Keys(q.open))
	q.mu.Unlock()
	for _, done := range open {
		select {
		case <-done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
