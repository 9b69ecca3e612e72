package command

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/election"
)

// leaderRetryInterval is the time between attempts while a leader is being replaced.
const leaderRetryInterval = 100 * time.Millisecond

// RetryElection calls do again while it fails because a leader or coordinator is being replaced, for up to ResponseTimeout.
func RetryElection(ctx context.Context, do func() error) error {
	return election.Wait{Timeout: ResponseTimeout, Interval: leaderRetryInterval, Connected: true}.Retry(ctx, do)
}

// GroupAdmin connects again until the coordinators of the groups answer: a client remembers
// the address of one that is dead. It rejects queues. Other errors are left to the requests of the caller, who closes the client.
func GroupAdmin(ctx context.Context, connect func(context.Context) (*kadm.Client, error), groups ...string) (adm *kadm.Client, err error) {
	_ = RetryElection(ctx, func() error {
		if adm != nil {
			adm.Close()
		}
		if adm, err = connect(ctx); adm == nil || len(groups) == 0 { // no election mends a failed connection
			return nil
		}
		described, err := adm.DescribeGroups(ctx, groups...)
		return cmp.Or(err, described.Error())
	})
	if err != nil {
		return nil, err
	}
	if err := RejectQueues(ctx, adm, groups...); err != nil {
		adm.Close()
		return nil, err
	}
	return adm, nil
}

// ListGroups lists the groups of some types, or of all. It asks every broker, and retries because nodes may
// briefly still list a dead one.
func ListGroups(ctx context.Context, adm *kadm.Client, types ...string) (groups kadm.ListedGroups, err error) {
	err = RetryElection(ctx, func() error {
		groups, err = adm.ListGroupsByType(ctx, types)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list groups: %w", err)
	}
	return groups, nil
}

// ListTransactions is ListGroups for the transactions of some producers, or of all.
func ListTransactions(ctx context.Context, adm *kadm.Client, producers ...int64) (listed kadm.ListedTransactions, err error) {
	err = RetryElection(ctx, func() error {
		listed, err = adm.ListTransactions(ctx, producers, nil)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list transactions: %w", err)
	}
	return listed, nil
}

// An OffsetLister is one of kadm's methods that list offsets.
type OffsetLister func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error)

// OffsetsAfter lists the first offsets at or after a time, in milliseconds since 1970.
func OffsetsAfter(adm *kadm.Client, milli int64) OffsetLister {
	return func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
		return adm.ListOffsetsAfterMilli(ctx, milli, topics...)
	}
}

// ListOffsets calls list until no leader is being replaced, and returns its last result.
func ListOffsets(ctx context.Context, list OffsetLister, topics ...string) (offsets kadm.ListedOffsets, err error) {
	_ = RetryElection(ctx, func() error { // errors of partitions stay in offsets
		offsets, err = list(ctx, topics...)
		return cmp.Or(err, offsets.Error())
	})
	return offsets, err
}
