package baseline

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestBreakerOpensAndCloses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const attempts = 3 // of a call that hangs
		made, hangs := 0, true
		call := resilient(func(ctx context.Context, in int) (int, error) {
			if made++; hangs {
				<-ctx.Done()
			}
			return in, ctx.Err()
		})
		for range failuresToOpen {
			if _, err := call(t.Context(), 1); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("a call that hangs: %v", err)
			}
		}
		if _, err := call(t.Context(), 1); !errors.Is(err, errOpen) || made != failuresToOpen*attempts {
			t.Fatalf("after %d attempts: %v, want an open breaker", made, err)
		}
		hangs = false
		time.Sleep(probeInterval)
		for range 2 {
			if out, err := call(t.Context(), 7); out != 7 || err != nil {
				t.Fatalf("after the recovery: %d, %v", out, err)
			}
		}
	})
}
