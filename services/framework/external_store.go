package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/retry"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

const (
	// maxExternalRecords bounds the records of one transaction.
	maxExternalRecords = 4000
	// externalTimeout is how long the database may take to show that it is alive.
	externalTimeout = 10 * time.Second
)

// An externalStore is the store of an External. Its instances need no leader: each reads all events,
// and the database skips those that another one has committed. The local state is in memory and has
// only a copy of the database's checkpoint, for Service.Read and the checks of the log's history.
type externalStore struct {
	*env
	topics   *topicView
	shared   *sharedLog
	folded   *progress.Position
	standing *externalStanding

	database external.Store // set by open; routes wait for session.ready
	copyMu   sync.Mutex     // guards writes of the copy
	// replayedFor is the drop that has caused tend's last replay. If it is still open, its event was
	// folded and not parked.
	replayedFor state.RecordPosition
}

func (s *externalStore) close() error {
	if s.database != nil {
		s.database.Close()
	}
	return nil
}

// retry repeats a call of the store until it succeeds, and shows its error in the status.
func (s *externalStore) retry(ctx context.Context, call func() error) error {
	return retry.Forever(ctx, 2*retryBackoff, func() (bool, error) {
		defer s.excuseIfSlow()()
		err := call()
		switch {
		case err == nil:
			s.notices.trouble.Store(nil)
			return true, nil
		case ctx.Err() != nil, errors.Is(err, external.ErrReplaced):
			return true, s.reopen(ctx, err)
		case errors.As(err, new(external.Mistake)) && !s.standing.caughtUp.Load():
			return true, fmt.Errorf("%s: %w", s.definition.Name, err)
		case !errors.As(err, new(external.Blocker)):
			s.standing.excused.Store(true)
		}
		err = fmt.Errorf("%w: waiting for PostgreSQL: %s", ErrNotReady, strings.Join(strings.Fields(err.Error()), " "))
		if before := s.notices.trouble.Swap(&err); before == nil || (*before).Error() != err.Error() {
			s.logger.Warn("the database cannot be used", "service", s.definition.Name, "error", err)
		}
		return false, err
	})
}

// excuseIfSlow treats a call that does not return as trouble, such as one that waits for a lock or a standby.
func (s *externalStore) excuseIfSlow() (returned func()) {
	notice := new("waiting for PostgreSQL: a transaction has run for more than " + externalTimeout.String())
	timer := time.AfterFunc(externalTimeout, func() {
		s.notices.attention.Store(notice)
		s.standing.excused.Store(true)
	})
	return func() {
		timer.Stop()
		s.notices.attention.CompareAndSwap(notice, nil)
	}
}

// reopen returns the error that makes the service start a new session.
func (s *externalStore) reopen(ctx context.Context, cause error) error {
	if ctx.Err() == nil {
		s.standing.excused.Store(true)
		s.logger.Warn("continuing at the database's checkpoint", "service", s.definition.Name, "error", cause)
	}
	_ = sleep.For(ctx, retryBackoff)
	return cmp.Or(context.Cause(ctx), error(restart("PostgreSQL has failed or was replaced")))
}

// open connects, and checks the database's checkpoint against the log, as if it were the local state's.
func (s *externalStore) open(ctx context.Context) error {
	if err := s.retry(ctx, func() error {
		database, err := s.definition.external.open(ctx, external.Options{Park: s.core.newParked, Logger: s.logger})
		if err == nil {
			s.database = database
		}
		return err
	}); err != nil {
		return err
	}
	if err := s.retry(ctx, func() error { return s.standing.refresh(ctx, s.database) }); err != nil {
		return err
	}
	var at external.Checkpoint
	if err := s.retry(ctx, func() (err error) {
		at, err = s.refresh(ctx)
		return err
	}); err != nil {
		return err
	}
	tx := s.core.database.Begin()
	tx.SetClusterID(at.Origin.Cluster)
	for topic, id := range at.Origin.Topics {
		tx.SetFoldedTopicID(topic, id)
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	if err := s.topics.bindFolded(ctx, s.database.Place()); err != nil {
		return err
	}
	origin := external.Origin{Cluster: s.topics.clusterID, Topics: map[string]string{}}
	for _, topic := range s.definition.foldedTopics() {
		origin.Topics[topic] = s.topics.id(topic)
	}
	return s.retry(ctx, func() error { return s.database.Bind(ctx, at.Origin, origin) })
}

// refresh reads and copies the store's checkpoint, which other instances move too.
func (s *externalStore) refresh(ctx context.Context) (external.Checkpoint, error) {
	ctx, cancel := context.WithTimeout(ctx, externalTimeout)
	defer cancel()
	s.copyMu.Lock()
	defer s.copyMu.Unlock()
	seen, _ := s.folded.Current()
	at, err := s.database.Checkpoint(ctx)
	if err != nil {
		return at, err
	}
	if !at.Folded.Includes(seen) {
		return at, external.ErrReplaced
	}
	return at, s.copyCheckpoint(at)
}

// copyCheckpoint updates the local state. The caller holds copyMu.
func (s *externalStore) copyCheckpoint(at external.Checkpoint) error {
	seen, _ := s.folded.Current()
	if !at.Folded.Includes(seen) {
		return nil // Another goroutine has copied a newer one.
	}
	s.core.lot.SetEvents(at.Parked)
	s.standing.checkpoint.Store(&external.Checkpoint{Folded: at.Folded.Clone(), Parked: at.Parked})
	tx := s.core.database.Begin()
	for topic, offsets := range at.Folded {
		for partition, next := range offsets {
			if next > seen.Offset(topic, int32(partition)) {
				tx.SetFolded(topic, int32(partition), next)
			}
		}
	}
	err := tx.Commit()
	s.folded.AdvanceTo(at.Folded)
	return err
}

func (s *externalStore) prepare(ctx context.Context) error {
	s.spawn(s.watch)
	return s.retry(ctx, func() error { return s.replay(ctx) })
}

// fold decodes the next records while the database works on the previous ones.
func (s *externalStore) fold(ctx context.Context, from client.Offsets) error {
	var wait sync.WaitGroup
	defer wait.Wait()
	at := from
	commit := func(events []external.Event) error {
		reached, err := s.database.Fold(ctx, at, events)
		if err != nil {
			return err
		}
		at = reached.Folded
		s.counts.folded.Add(int64(len(events)))
		s.copyMu.Lock()
		defer s.copyMu.Unlock()
		return s.copyCheckpoint(reached)
	}
	s.fail(s.topics.poll(ctx, from.Clone(), maxExternalRecords, func(records []client.Record) error {
		events := s.events(records)
		if wait.Wait(); ctx.Err() == nil {
			wait.Go(func() {
				if err := s.retry(ctx, func() error { return commit(events) }); err != nil {
					s.fail(err)
				}
			})
		}
		return nil
	}))
	return context.Cause(ctx)
}

// watch ends the session when the database is gone or has gone back, which an idle fold would
// not notice.
func (s *externalStore) watch(ctx context.Context) error {
	for sleep.For(ctx, monitorInterval) == nil {
		if _, err := s.refresh(ctx); err != nil {
			return s.reopen(ctx, err)
		}
		_ = s.standing.refresh(ctx, s.database) // The last result ages, which the status shows.
	}
	return context.Cause(ctx)
}

// tend also publishes the version. Its errors do not stop the fold, so they only go into the status.
func (s *externalStore) tend(ctx context.Context) error {
	defer s.excuseIfSlow()()
	err := cmp.Or(s.followDrops(ctx), s.retryParked(ctx), s.publish(ctx))
	if s.standing.ready() != nil { // The version may just have taken over.
		err = cmp.Or(err, s.standing.refresh(ctx, s.database))
	}
	if ctx.Err() == nil {
		s.standing.caughtUp.Store(true)
		s.standing.excused.Store(true)
	}
	if err == nil || ctx.Err() != nil {
		s.notices.attention.Store(nil)
	} else if before := s.notices.attention.Swap(new(err.Error())); before == nil || *before != err.Error() {
		s.logger.Warn("the read model needs attention", "service", s.definition.Name, "error", err)
	}
	return nil
}

// publish tries to give the views to this version, and keeps the outcome for the console.
func (s *externalStore) publish(ctx context.Context) error {
	err := s.database.Publish(ctx)
	if ctx.Err() == nil {
		s.standing.cannotTakeOver.Store(errors.As(err, new(external.TakeoverError)))
	}
	return err
}

// followDrops applies the drops that were made through another version.
func (s *externalStore) followDrops(ctx context.Context) error {
	if s.shared.Drops() == 0 {
		return nil
	}
	at, err := s.refresh(ctx)
	if err != nil {
		return err
	}
	slices.SortFunc(at.Dropped, progress.Compare)
	for _, p := range s.shared.DroppedEvents(s.topics.id) {
		if !progress.IsBelow(p, at.Folded) || progress.Contains(at.Dropped, p) {
			continue
		}
		if p == s.replayedFor {
			return fmt.Errorf("the rows include %s partition %d offset %d, which was dropped afterwards: raise the version to leave it out", p.Topic, p.Partition, p.Offset)
		}
		if err = s.replay(ctx); err == nil {
			s.replayedFor = p
		}
		break
	}
	return err
}

// retryParked applies the events that have overtaken the rows that they need.
func (s *externalStore) retryParked(ctx context.Context) error {
	if s.core.lot.Events() == 0 {
		return nil
	}
	err := s.database.Retry(ctx, s.parkedDecoder(ctx))
	if err == nil {
		_, err = s.refresh(ctx)
	}
	return err
}

// replay retries the parked events, and removes the dropped ones.
func (s *externalStore) replay(ctx context.Context) error {
	err := s.database.Replay(ctx, s.parkedDecoder(ctx))
	if err == nil {
		_, err = s.refresh(ctx)
	}
	return err
}

func (s *externalStore) parkedDecoder(ctx context.Context) func(*state.Parked) external.Event {
	return func(p *state.Parked) external.Event {
		r, err := s.topics.parkedRecord(ctx, p)
		e := s.event(&r)
		if err != nil && !e.Dropped {
			e.Reason, e.Project = err.Error(), nil
		}
		return e
	}
}
