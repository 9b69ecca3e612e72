// Package election repeats administrative Kafka requests while a leader or a coordinator is being replaced.
// franz-go retries only its producers' and consumers' requests, and leaves these errors to the caller.
package election

import (
	"context"
	"errors"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/retry"
)

var (
	// codes are what brokers respond between the end of a leader or coordinator and the start of its successor.
	codes = []error{
		kerr.LeaderNotAvailable, kerr.NotLeaderForPartition, kerr.FencedLeaderEpoch, kerr.UnknownLeaderEpoch, kerr.OffsetNotAvailable,
		kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress, kerr.NotCoordinator,
	}
	lostConnections = []error{syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EHOSTUNREACH}
)

// A Wait says how to wait for a successor.
type Wait struct {
	Timeout, Interval time.Duration
	// Connected says that the caller has just reached the cluster, so any lost connection means a dead node.
	// Otherwise only those to brokers that the metadata names count, and a wrong address fails at once.
	Connected bool
}

// Retry calls do again while it fails because of an election, and returns its last error.
func (w Wait) Retry(ctx context.Context, do func() error) error {
	return retry.For(ctx, w.Timeout, w.Interval, func() (bool, error) {
		err := do()
		return !w.isElection(err), err
	})
}

func (w Wait) isElection(err error) bool {
	is := func(target error) bool { return errors.Is(err, target) }
	shards, wasRouted := errors.AsType[*kadm.ShardErrors](err)
	if wasRouted && slices.ContainsFunc(shards.Errs, isBrokerGone) {
		return true
	}
	isLost := slices.ContainsFunc(lostConnections, is) || errors.As(err, new(*kgo.ErrFirstReadEOF))
	return slices.ContainsFunc(codes, is) || isLost && (wasRouted || w.Connected)
}

// isBrokerGone reports whether the metadata has named a broker that cannot be reached, or that another
// node has dropped from its metadata. franz-go does not export the error for the latter.
func isBrokerGone(e kadm.ShardError) bool {
	return errors.As(e.Err, new(*net.OpError)) || e.Broker.NodeID < 0 && !errors.As(e.Err, new(*kerr.Error))
}
