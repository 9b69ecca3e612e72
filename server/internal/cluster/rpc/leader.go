package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/patience"
)

const (
	// RetryBackoff is the pause before another attempt to reach a leader.
	RetryBackoff = 20 * time.Millisecond
	// DefaultTimeout bounds a call whose context has no deadline.
	DefaultTimeout = 30 * time.Second
)

// LoadingBackoff returns the pause after a number of attempts that have met apierr.ErrLoading.
func LoadingBackoff(attempts int) time.Duration {
	return min(time.Duration(attempts)*5*time.Millisecond, 200*time.Millisecond)
}

// A Shard tells CallLeader where to send a call.
type Shard interface {
	// Leader returns the node that leads, as far as this node knows, or -1.
	Leader() int32
	// Closed reports whether this node is shutting down.
	Closed() bool
}

// CallLeader runs call with the shard's leader, which may be this node. It retries until ctx ends
// while the error says that the node does not lead. If the call is idempotent, it also retries after
// a lost connection. Unless a later attempt succeeds or finds a conflict or a reused id, the error then says
// that the outcome is unknown.
//
// A call that fails with apierr.ErrLoading must have had no effect, and is repeated while ctx has patience.
// A leader that waited for the tier itself would occupy one of the few calls between two nodes.
func CallLeader(ctx context.Context, shard Shard, idempotent bool, call func(node int32) error) error {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, DefaultTimeout)
		defer cancel()
	}
	var lost error
	for attempt := 1; ; attempt++ {
		err, pause := apierr.ErrLeaderNotAvailable, RetryBackoff
		if node := shard.Leader(); node >= 0 {
			err = call(node)
		}
		switch {
		case errors.Is(err, ErrConnectionLost) && idempotent:
			lost = err
		case errors.Is(err, apierr.ErrLoading) && !patience.IsOver(ctx):
			pause = LoadingBackoff(attempt)
		case err == nil, errors.Is(err, apierr.ErrVersionConflict), errors.As(err, new(*streams.ReusedIDError)):
			return err // The leader would have recognized a stored attempt before it compared versions.
		case !errors.Is(err, apierr.ErrNotLeader) && !errors.Is(err, apierr.ErrLeaderNotAvailable):
			return apierr.KeepUnknown(lost, err)
		}
		if shard.Closed() {
			return apierr.KeepUnknown(lost, apierr.ErrShuttingDown)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return apierr.KeepUnknown(lost, err)
		}
	}
}
