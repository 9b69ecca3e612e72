// Package sleep waits for a time in a way that a context can interrupt.
package sleep

import (
	"context"
	"time"
)

// For waits until d has passed or ctx ends. It returns ctx.Err() even if d is not positive, so that
// a loop that is behind its schedule still stops.
func For(ctx context.Context, d time.Duration) error {
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// UntilTick is For until the next multiple of a period on the wall clock. Loops that wait in this way run together, so a
// process wakes up once for all of them, and their writes can share a sync.
func UntilTick(ctx context.Context, period time.Duration) error {
	return For(ctx, period-time.Duration(time.Now().UnixNano())%period)
}
