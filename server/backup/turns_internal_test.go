package backup

import (
	"context"
	"testing"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

type hungMount struct{ blob.Store }

func (hungMount) List(ctx context.Context, _ string) ([]blob.Entry, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// The other nodes wait for a node with a lower number until it has taken its turn and stalled.
func TestHungMountDoesNotHoldUpTheTurn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), stalledAfter)
		defer cancel()
		a := &Archiver{store: &meteredStore{guard: &mountGuard{dir: hungMount{}, reminder: blob.OpenReminder("", "", "")}}}
		if !a.checkMount(ctx, nil) || ctx.Err() != nil {
			t.Errorf("the node neither takes its turn nor leaves it to others: %v", ctx.Err())
		}
	})
}
