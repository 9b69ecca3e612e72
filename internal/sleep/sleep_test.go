package sleep_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestFor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, step := range []struct {
			asked, slept time.Duration
			err          error
		}{
			{-time.Second, 0, nil},
			{time.Second, time.Second, nil},
			{time.Hour, 59 * time.Second, context.DeadlineExceeded},
			{0, 0, context.DeadlineExceeded},
		} {
			start := time.Now()
			if err := sleep.For(ctx, step.asked); !errors.Is(err, step.err) || time.Since(start) != step.slept {
				t.Errorf("For(%v) returned %v after %v, want %v after %v", step.asked, err, time.Since(start), step.err, step.slept)
			}
		}
	})
}

func TestUntilTick(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		start := time.Now() // A bubble starts at midnight.
		time.Sleep(300 * time.Millisecond)
		for _, want := range []time.Duration{time.Second, 2 * time.Second} {
			if err := sleep.UntilTick(t.Context(), time.Second); err != nil || time.Since(start) != want {
				t.Errorf("woke after %v with %v, want %v", time.Since(start), err, want)
			}
		}
	})
}
