package client

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// electionTimeout bounds the wait for the successor of a partition's leader, which takes about a second at most.
const electionTimeout = 5 * time.Second

// retryElection calls do again while a partition has no leader. franz-go leaves that to the caller of an administrative request.
func retryElection(ctx context.Context, do func() error) error {
	for deadline := time.Now().Add(electionTimeout); ; {
		err := do()
		if !isElection(err) || time.Now().After(deadline) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(metadataMinAge):
		}
	}
}

// isElection reports whether a partition has no leader, or the one that the metadata names is gone.
func isElection(err error) bool {
	if errors.As(err, new(*kadm.ShardErrors)) && errors.As(err, new(*net.OpError)) {
		return true
	}
	return errors.Is(err, kerr.LeaderNotAvailable) || errors.Is(err, kerr.NotLeaderForPartition)
}
