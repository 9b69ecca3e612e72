package framework

import (
	"context"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/internal/feed"
)

// runFold folds new records until ctx ends. An error ends the session.
func (s *session) runFold(ctx context.Context, reader feed.Source) {
	err := s.poll(ctx, reader, maxFoldRecords, func(records []client.Record) error {
		if err := s.core.Fold(records); err != nil {
			return err
		}
		s.touch(records)
		s.folded.advance(records)
		s.counts.folded.Add(int64(len(records)))
		if s.unsynced.Add(int64(len(records))) >= syncRecords {
			return s.sync()
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		s.fail(err)
	}
}

// touch tells the workers and the timers which streams a fold has changed.
func (s *session) touch(records []client.Record) {
	if !s.ready.Load() { // Both start with a full scan.
		return
	}
	if s.definition.hasTimers {
		s.touchTimers(records)
	}
	if len(s.workers) == 0 {
		return
	}
	streams := make([]string, len(records))
	for i := range records {
		streams[i] = string(records[i].Key)
	}
	for _, w := range s.workers {
		w.backlog.touch(streams...)
		w.wake.raise()
	}
}

// touchAll wakes everything that waits for the state, after a change that may concern any stream.
func (s *session) touchAll() {
	s.folded.advance(nil)
	s.alarm.advance(time.Time{})
	for _, w := range s.workers {
		w.rescan.Store(true)
		w.wake.raise()
	}
}

func (s *session) sync() error {
	s.unsynced.Store(0)
	return s.core.Database().Sync()
}

// runSync syncs the database every syncPeriod if something changed, until ctx ends.
func (s *session) runSync(ctx context.Context) {
	ticker := time.NewTicker(syncPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if s.unsynced.Load() == 0 {
			continue
		}
		if err := s.sync(); err != nil {
			s.fail(err)
			return
		}
	}
}
