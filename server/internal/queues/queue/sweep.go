package queue

import (
	"errors"
	"maps"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// runSweeps sweeps after each change of the metadata or of a leader, at most once per retryPause.
func (s *Service) runSweeps() {
	for failed := false; ; {
		if !failed {
			select {
			case <-s.broker.Changes():
			case <-s.ctx.Done():
				return
			}
		}
		if !s.pause() {
			return
		}
		shards, err := s.broker.CoordinatorShards()
		for _, shard := range shards {
			if sweepError := s.sweep(shard); !errors.Is(sweepError, apierr.ErrNotLeader) {
				err = errors.Join(err, sweepError)
			}
		}
		if failed = err != nil; errors.Is(err, apierr.ErrStorage) {
			s.config.Logger.Error("cannot read the state of queues", "error", err)
		}
	}
}

// sweep does the work of a shard that no request causes: it resumes the dead letters of an earlier
// leader, removes the states of queues that were reset or forgotten and of deleted topics, and unloads those of
// deleted queues.
func (s *Service) sweep(shard broker.CoordinatorShard) error {
	l, err := s.current(shard)
	if err != nil {
		return err
	}
	states, err := delivery.Summaries(shard.Rows)
	if err != nil {
		return errors.Join(apierr.ErrStorage, err)
	}
	l.mu.Lock()
	loaded := slices.Collect(maps.Keys(l.states))
	l.mu.Unlock()
	if len(states) == 0 && len(loaded) == 0 {
		return nil
	}
	if l, err = s.lead(s.ctx, shard); err != nil {
		return err
	}
	view, unused := s.broker.View(), map[delivery.ID]*commit{}
	due := slices.DeleteFunc(loaded, func(id delivery.ID) bool {
		start, _ := subscriptionOf(view, id)
		return start.Epoch != 0
	})
	for _, state := range states {
		if start, _ := subscriptionOf(view, state.ID); (state.Epoch != start.Epoch || state.HasDead) && !isKept(view, state.ID, state.Epoch) {
			due = append(due, state.ID)
		}
	}
	for _, id := range due {
		if last, err := s.useIn(l, id, func(*active) error { return nil }); errors.Is(err, errNotSubscribed) {
			unused[id] = last
		} else if err != nil {
			return err
		}
	}
	for id, last := range unused {
		if err := last.wait(s.ctx); err != nil {
			return err
		}
		if err := s.retire(l, id, last); err != nil {
			return err
		}
	}
	return nil
}

// retire frees a state that has no subscription after a commit, unless it has been used since. Its
// successor will load the rows, so none of its commands may be under way.
func (s *Service) retire(l *leadership, id delivery.ID, last *commit) error {
	a, err := s.take(l, id)
	if err != nil {
		return err
	}
	defer a.yield()
	if a.retired = a.last == last && a.options == nil; a.retired {
		l.pending.Add(int64(-a.pending))
		a.timer.Stop()
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.states, id)
	}
	return nil
}
