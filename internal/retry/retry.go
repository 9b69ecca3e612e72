// Package retry repeats an operation that fails for a while, such as a request during an election.
package retry

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v7"
)

// An Attempt is one try. It is repeated if it fails and its error is not final.
type Attempt func() (final bool, err error)

// Forever repeats an attempt with a pause in between. If ctx ends first, it returns the context's cause.
func Forever(ctx context.Context, pause time.Duration, attempt Attempt) error {
	return backoff.LastError(run(ctx, 0, pause, attempt))
}

// For is Forever for a limited time. It always returns the last attempt's error, which tells a user more than a timeout.
func For(ctx context.Context, limit, pause time.Duration, attempt Attempt) error {
	if gaveUp := backoff.AsRetryError(run(ctx, max(limit, time.Nanosecond), pause, attempt)); gaveUp != nil {
		return gaveUp.LastErr
	}
	return nil
}

// run takes a limit of 0 for none.
func run(ctx context.Context, limit, pause time.Duration, attempt Attempt) error {
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		final, err := attempt()
		if final {
			err = backoff.Permanent(err)
		}
		return struct{}{}, err
	}, backoff.WithBackOff(backoff.NewConstantBackOff(pause)), backoff.WithMaxElapsedTime(limit))
	return err
}
