package access

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const term = 5 * time.Second
		var delay atomic.Int64 // of the controller's responses
		delay.Store(int64(time.Second))
		lease := StartLease(term, func(ctx context.Context) error {
			select {
			case <-time.After(time.Duration(delay.Load())):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}, slog.New(slog.DiscardHandler))
		defer lease.Close()
		control := &Control{Lease: lease, Authorizer: &Authorizer{SuperUsers: []Principal{"User:admin"}}}
		expect := func(when string, principal Principal, want error) {
			t.Helper()
			if err := control.CheckLease(t.Context(), principal); !errors.Is(err, want) {
				t.Errorf("%s, %q: %v, want %v", when, principal, err, want)
			}
		}
		expect("before the first response", "User:alice", nil)

		delay.Store(0)
		time.Sleep(time.Minute + time.Millisecond)
		delay.Store(int64(time.Hour))
		time.Sleep(3 * time.Second)
		expect("during an election", "User:alice", nil)
		time.Sleep(2 * time.Second)
		expired := time.Now()
		for principal, want := range map[Principal]error{"User:alice": ErrStale, "": ErrStale, Anonymous: ErrStale, "User:admin": nil} {
			expect("a term after the last question", principal, want)
		}
		if waited := time.Since(expired); waited != 0 {
			t.Errorf("clients waited %v before they could try another node", waited)
		}

		delay.Store(0)
		time.Sleep(term)
		expect("after the controller is back", "User:alice", nil)
	})
}
