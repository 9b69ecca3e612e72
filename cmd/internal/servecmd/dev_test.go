package servecmd

import (
	"context"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// A node on a full disk hangs before it has a readiness to report, and ignores its context.
func TestDevNodeThatHangsAtItsStartFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		freed := make(chan struct{})
		defer close(freed)
		err := superviseDev(t.Context(), func(context.Context, func()) error {
			<-freed
			return nil
		})
		if err == nil || !strings.Contains(err.Error(), "not ready after") {
			t.Errorf("got %v, want a node that is not ready", err)
		}
	})
}

func TestReadyDevNodeOutlivesTheStartTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*devStartTimeout)
		defer cancel()
		err := superviseDev(ctx, func(ctx context.Context, onReady func()) error {
			onReady()
			<-ctx.Done()
			return nil
		})
		if err != nil || ctx.Err() == nil {
			t.Errorf("the node has ended early, with %v", err)
		}
	})
}
