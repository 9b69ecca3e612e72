package testcluster

import (
	"context"
	"testing"
	"time"
)

// Timeout bounds every wait in real time. It only turns a hang into a failure, so it is far longer
// than any operation takes on a busy machine.
const Timeout = 2 * time.Minute

const (
	firstPause = 2 * time.Millisecond
	maxPause   = 100 * time.Millisecond
)

// Eventually calls check until it returns nil, and fails the test after Timeout.
func Eventually(t testing.TB, what string, check func(context.Context) error) {
	t.Helper()
	if err := Poll(t.Context(), check); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// Poll calls check until it returns nil. It returns the last error when ctx ends, or after Timeout
// if ctx has no deadline. Unlike Eventually, it may be called from any goroutine.
func Poll(ctx context.Context, check func(context.Context) error) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, Timeout)
		defer cancel()
	}
	for pause := firstPause; ; pause = min(pause*3/2, maxPause) {
		// One request to a node that does not respond must not use up the whole time.
		attempt, done := context.WithTimeout(ctx, Timeout/4)
		err := check(attempt)
		done()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}
