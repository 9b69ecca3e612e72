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
