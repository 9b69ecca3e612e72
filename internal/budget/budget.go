// Package budget limits the memory that the requests of a server use together.
//
// Requests are served in order: a small one does not overtake a large one that waits, so
// that large ones do not starve. A Budget may be used by any goroutine.
package budget

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// ErrExhausted is returned if the memory is not available within the timeout, or is more than the whole budget.
var ErrExhausted = errors.New("no memory is left for it")

// A Budget is a number of bytes that requests acquire before they allocate, and release afterwards.
type Budget struct {
	total int64

	mu        sync.Mutex // guards the fields below
	available int64
	queue     []*waiter
}

type waiter struct {
	bytes   int64
	granted chan struct{} // closed with the mutex held
}

// New returns a budget of total bytes.
func New(total int64) *Budget { return &Budget{total: total, available: total} }

// Available returns how many bytes are free.
func (b *Budget) Available() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.available
}

// TryAcquire acquires bytes if they are free and nobody is waiting.
func (b *Budget) TryAcquire(bytes int64) bool { return b.tryAcquire(bytes, false) }

func (b *Budget) tryAcquire(bytes int64, overtakes bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) > 0 && !overtakes || b.available < bytes {
		return false
	}
	b.available -= bytes
	return true
}

// Acquire acquires bytes. It waits for them until ctx ends or the timeout is over, and then returns ctx's error or ErrExhausted.
func (b *Budget) Acquire(ctx context.Context, bytes int64, timeout time.Duration) error {
	if b.TryAcquire(bytes) {
		return nil
	}
	if bytes > b.total {
		return ErrExhausted // waiting would only hold up the others
	}
	mine := &waiter{bytes: bytes, granted: make(chan struct{})}
	b.mu.Lock()
	b.queue = append(b.queue, mine)
	b.grant()
	b.mu.Unlock()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	err := ErrExhausted
	select {
	case <-mine.granted:
		return nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-timer.C:
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.queue, mine); i >= 0 {
		b.queue = slices.Delete(b.queue, i, i+1)
		b.grant()
		return err
	}
	return nil // granted in the meantime
}

// Release returns bytes that were acquired.
func (b *Budget) Release(bytes int64) {
	b.mu.Lock()
	b.available += bytes
	b.grant()
	b.mu.Unlock()
}

// grant gives free bytes to the waiting requests, in order. The caller holds the mutex.
func (b *Budget) grant() {
	for len(b.queue) > 0 && b.queue[0].bytes <= b.available {
		b.available -= b.queue[0].bytes
		close(b.queue[0].granted)
		b.queue = b.queue[1:]
	}
}
