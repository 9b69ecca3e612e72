package budget

import (
	"context"
	"errors"
	"time"
)

// ErrShort says that a Reservation cannot grow now. Its owner drops what it has built, calls Await and starts again.
var ErrShort = errors.New("the memory is taken")

// A Reservation is the memory of work that finds out its size as it goes. It never waits while it holds
// memory, so reservations cannot block each other for good. One goroutine at a time may use it.
type Reservation struct {
	budget *Budget
	free   int64 // Up to this size, the work takes nothing from the budget.
	held   int64
	usual  int64 // the least that Await acquires; see Expect
	wanted int64 // what Await has to acquire; 0 unless Grow has failed
}

// NewReservation returns an empty reservation. Work of up to free bytes needs no memory of the budget.
func (b *Budget) NewReservation(free int) *Reservation {
	return &Reservation{budget: b, free: int64(free)}
}

// Covers reports whether work of this size needs no more memory. The whole budget covers any size, so that
// even the largest work is done, alone.
func (r *Reservation) Covers(bytes int) bool {
	return min(int64(bytes), r.budget.total) <= r.held || int64(bytes) <= r.free
}

// Grow makes the reservation cover a size, or returns ErrShort. It does not wait.
func (r *Reservation) Grow(bytes int) error {
	if r.Covers(bytes) {
		return nil
	}
	// The margin spares the budget a call for each small step.
	size := min(int64(bytes)+min(r.held, r.free), r.budget.total)
	// Work that has had its turn may pass the waiting requests, because it would otherwise be wasted.
	if !r.budget.tryAcquire(size-r.held, r.held > 0) {
		// Asking for half as much again bounds the number of attempts.
		r.wanted = min(max(size, r.held+r.held/2, r.usual), r.budget.total)
		return ErrShort
	}
	r.held = size
	return nil
}

// Expect reserves the usual size of the work, and reports whether it could. If not, the work may still turn out to be
// small. Otherwise Await waits for at least that size.
func (r *Reservation) Expect(bytes int) bool {
	r.usual = int64(bytes)
	isShort := r.Grow(bytes) != nil
	r.wanted = 0
	return !isShort
}

// IsShort reports whether Grow has failed since the last successful Await.
func (r *Reservation) IsShort() bool { return r.wanted > 0 }

// Await releases the memory, and waits like Budget.Acquire for as much as Grow has lacked.
func (r *Reservation) Await(ctx context.Context, timeout time.Duration) error {
	r.Release()
	if err := r.budget.Acquire(ctx, r.wanted, timeout); err != nil {
		return err
	}
	r.held, r.wanted = r.wanted, 0
	return nil
}

// Keep empties the reservation, but keeps the memory for a result of this size until release is called.
func (r *Reservation) Keep(bytes int) (release func()) {
	budget, kept := r.budget, min(int64(bytes), r.held)
	r.held -= kept
	r.Release()
	return func() { budget.Release(kept) }
}

// Release gives back the memory. The reservation may be used again.
func (r *Reservation) Release() {
	if r.held > 0 {
		r.budget.Release(r.held)
		r.held = 0
	}
}

// Reset is Release for an owner that will try again with less work instead of calling Await.
func (r *Reservation) Reset() {
	r.Release()
	r.wanted = 0
}
