package framework

import (
	"context"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	// purgePeriod is the time between two looks for erasures.
	purgePeriod = 5 * time.Second
	// purgePause follows each purge, which rewrites the whole state. Frequent erasures then share one.
	purgePause = 20 * time.Second
)

// purge removes erased data from the database's files, and the copies that rebuilds have left, until ctx ends.
func (s *localStore) purge(ctx context.Context) error {
	database := s.core.database
	return every(ctx, purgePeriod, func() error {
		purged, err := database.Purge(ctx, func() error { return s.rebuild.whenIdle(ctx, database.RemoveCopies) })
		if err == nil && purged {
			_ = sleep.For(ctx, purgePause) // If ctx ends, every returns its cause.
		}
		return err
	})
}

// whenIdle waits until no rebuild runs, and lets none start while it calls work. A rebuild that is
// to be installed has ended ctx by then.
func (r *rebuildStatus) whenIdle(ctx context.Context, work func() error) error {
	for {
		r.mu.Lock()
		if !r.active && ctx.Err() == nil {
			defer r.mu.Unlock()
			return work()
		}
		r.mu.Unlock()
		if sleep.For(ctx, retryBackoff) != nil {
			return context.Cause(ctx)
		}
	}
}
