package framework

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/services/state"
)

// lookupTimeout bounds the wait for the end of the log. It outlasts an election.
const lookupTimeout = 2 * time.Second

// Lookup is Read for a response that may say that something does not exist. If find reports that it
// found nothing, Lookup folds up to the present end of the log and calls find again.
//
// The error wraps ErrNotReady if the state does not reach that end in time. It also does while the
// service catches up after its start, when even the rows that exist may be those of long ago.
func (s *Service) Lookup(ctx context.Context, find func(tx *state.Tx) (found bool)) error {
	if _, err := s.awaitSession(ctx); err != nil {
		if reason := s.Ready(); reason != nil {
			return reason
		}
	}
	var found bool
	if err := s.Read(func(tx *state.Tx) error { found = find(tx); return nil }); found || err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	end, err := s.config.Client.EndOffsets(ctx, s.definition.foldedTopics()...)
	if err != nil {
		return fmt.Errorf("%w: the log does not confirm that the state is current: %w", ErrNotReady, err)
	}
	err = s.Await(ctx, func(tx *state.Tx) (bool, error) {
		current := tx.Folded().Includes(end)
		if current {
			find(tx)
		}
		return current, nil
	})
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: the state is behind the log", ErrNotReady)
	}
	return err
}
