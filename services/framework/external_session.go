package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/state"
)

const (
	// maxExternalRecords bounds the records of one transaction.
	maxExternalRecords = 4000
	// externalTimeout is how long the database may take to show that it is alive.
	externalTimeout = 10 * time.Second
)

// An externalSession is the part of a session that only an External uses. The session's local state
// is then in memory and has only a copy of the store's checkpoint, so that the checks of the log's
// history, the tokens and the status need no second implementation.
type externalSession struct {
	store   external.Store        // set before the session's goroutines start; routes wait for session.ready
	trouble atomic.Pointer[error] // why the database makes no progress, or nil
	copyMu  sync.Mutex            // guards writes of the copy
}

// place names what an operator has to delete to rebuild the state.
func (s *session) place() string {
	if s.external.store != nil {
		return s.external.store.Place()
	}
	return s.core.database.Path()
}

// workExternal is work for an External. The instances need no leader: each reads all events, and the
// store skips those that another instance has committed.
func (s *session) workExternal(ctx context.Context) error {
	x := &s.external
	if err := s.retryExternal(ctx, func() (err error) {
		x.store, err = s.definition.external.open(ctx, external.Options{Park: s.core.newParked, Logger: s.logger})
		return err
	}); err != nil {
		return err
	}
	defer x.store.Close()
	var wait sync.WaitGroup
	s.fail(s.followLog(ctx, &wait)) // Close would wait for the calls that this cancels.
	wait.Wait()
	return context.Cause(ctx)
}

func (s *session) followLog(ctx context.Context, wait *sync.WaitGroup) error {
	if err := s.bindExternal(ctx); err != nil {
		return err
	}
	folded, _ := s.folded.current()
	end, err := s.awaitEndOffsets(ctx, s.definition.foldedTopics(), folded)
	if err != nil {
		return err
	}
	s.target.Store(end.Events())
	if err := s.openCheckpoints(ctx); err != nil {
		return err
	}
	wait.Go(func() { s.fail(s.watchExternal(ctx)) })
	if err := s.retryExternal(ctx, func() error { return s.replayExternal(ctx) }); err != nil {
		return err
	}
	decoded := make(chan []external.Event)
	wait.Go(func() { s.fail(s.readExternal(ctx, atCheckpoints(end, folded), decoded)) })
	wait.Go(func() { s.fail(s.foldExternal(ctx, folded, decoded)) })
	wait.Go(func() { s.watchLog(ctx, end) })
	if s.shared.producer != nil {
		wait.Go(func() { s.fail(s.followCheckpoints(ctx)) })
	}
	if err := s.folded.awaitOffsets(ctx, end); err != nil {
		return err
	}
	return s.tendExternal(ctx, end)
}

// retryExternal repeats a call of the store until it succeeds, and shows its error in the status.
func (s *session) retryExternal(ctx context.Context, call func() error) error {
	for {
		err := call()
		switch {
		case err == nil:
			s.external.trouble.Store(nil)
			return nil
		case ctx.Err() != nil, errors.Is(err, external.ErrReplaced):
			return s.reopenExternal(ctx, err)
		case errors.As(err, new(external.Mistake)):
			return fmt.Errorf("%s: %w", s.definition.Name, err)
		}
		err = fmt.Errorf("%w: waiting for PostgreSQL: %s", ErrNotReady, strings.Join(strings.Fields(err.Error()), " "))
		if before := s.external.trouble.Swap(&err); before == nil || (*before).Error() != err.Error() {
			s.logger.Warn("the database cannot be used", "service", s.definition.Name, "error", err)
		}
		if err := sleep(ctx, 2*retryBackoff); err != nil {
			return err
		}
	}
}

// reopenExternal returns the error that makes the service start a new session.
func (s *session) reopenExternal(ctx context.Context, cause error) error {
	if ctx.Err() == nil {
		s.logger.Warn("continuing at the database's checkpoint", "service", s.definition.Name, "error", cause)
	}
	return cmp.Or(sleep(ctx, retryBackoff), errTopicRecreated)
}

// bindExternal checks the store's checkpoint against the log, as if it were the local state's.
func (s *session) bindExternal(ctx context.Context) error {
	var at external.Checkpoint
	if err := s.retryExternal(ctx, func() (err error) {
		at, err = s.refreshExternal(ctx)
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
	if err := s.bindFoldedTopics(ctx); err != nil {
		return err
	}
	origin := external.Origin{Cluster: s.clusterID, Topics: map[string]string{}}
	for _, topic := range s.definition.foldedTopics() {
		origin.Topics[topic] = s.topicID(topic)
	}
	return s.retryExternal(ctx, func() error { return s.external.store.Bind(ctx, at.Origin, origin) })
}

// refreshExternal reads and copies the store's checkpoint, which other instances move too.
func (s *session) refreshExternal(ctx context.Context) (external.Checkpoint, error) {
	ctx, cancel := context.WithTimeout(ctx, externalTimeout)
	defer cancel()
	s.external.copyMu.Lock()
	defer s.external.copyMu.Unlock()
	seen, _ := s.folded.current()
	at, err := s.external.store.Checkpoint(ctx)
	if err != nil {
		return at, err
	}
	if !at.Folded.Includes(seen) {
		return at, external.ErrReplaced
	}
	return at, s.copyCheckpoint(at)
}

// copyCheckpoint updates the local state. The caller holds copyMu.
func (s *session) copyCheckpoint(at external.Checkpoint) error {
	seen, _ := s.folded.current()
	if !at.Folded.Includes(seen) {
		return nil // Another goroutine has copied a newer one.
	}
	s.core.parkedEvents.Store(at.Parked)
	tx := s.core.database.Begin()
	var last []client.Record
	for topic, offsets := range at.Folded {
		for partition, next := range offsets {
			if next > seen.Offset(topic, int32(partition)) {
				tx.SetFolded(topic, int32(partition), next)
				last = append(last, client.Record{Topic: topic, Partition: int32(partition), Offset: next - 1})
			}
		}
	}
	err := tx.Commit()
	s.folded.advance(last)
	return err
}

// readExternal decodes the next records while the database works on the previous ones.
func (s *session) readExternal(ctx context.Context, from client.Offsets, decoded chan<- []external.Event) error {
	defer close(decoded)
	reader, err := s.reader(ctx, from)
	if err == nil {
		defer reader.Close()
		err = s.poll(ctx, reader, maxExternalRecords, func(records []client.Record) error {
			select {
			case decoded <- s.externalEvents(records):
			case <-ctx.Done():
			}
			return context.Cause(ctx)
		})
	}
	return err
}

func (s *session) foldExternal(ctx context.Context, from client.Offsets, decoded <-chan []external.Event) error {
	for events := range decoded {
		if err := s.retryExternal(ctx, func() error {
			at, err := s.external.store.Fold(ctx, from, events)
			if err != nil {
				return err
			}
			from = at.Folded
			s.external.copyMu.Lock()
			defer s.external.copyMu.Unlock()
			return s.copyCheckpoint(at)
		}); err != nil {
			return err
		}
		s.counts.folded.Add(int64(len(events)))
	}
	<-ctx.Done() // The reader's error ends the session.
	return context.Cause(ctx)
}

// watchExternal ends the session when the database is gone or has gone back, which an idle fold would
// not notice.
func (s *session) watchExternal(ctx context.Context) error {
	for sleep(ctx, monitorInterval) == nil {
		if _, err := s.refreshExternal(ctx); err != nil {
			return s.reopenExternal(ctx, err)
		}
	}
	return context.Cause(ctx)
}

// tendExternal follows drops and publishes the version, which has caught up, until ctx ends. Their
// errors do not stop the fold, so they only become the detail of the status.
func (s *session) tendExternal(ctx context.Context, end client.Offsets) error {
	standing := s.warning.Load()
	var replayedFor state.RecordPosition
	for {
		err := cmp.Or(s.followExternalDrops(ctx, &replayedFor), s.external.store.Publish(ctx))
		if err == nil || ctx.Err() != nil {
			s.warning.Store(standing)
		} else if before := s.warning.Swap(new(err.Error())); before == nil || *before != err.Error() {
			s.logger.Warn("the read model needs attention", "service", s.definition.Name, "error", err)
		}
		if !s.ready.Swap(true) {
			s.logger.Info("caught up", "service", s.definition.Name, "events", end.Events())
		}
		if err := sleep(ctx, monitorInterval); err != nil {
			return err
		}
	}
}

// followExternalDrops applies the drops that were made through another version. replayedFor is the
// drop that has caused the last replay: if it is still open, its event was folded and not parked.
func (s *session) followExternalDrops(ctx context.Context, replayedFor *state.RecordPosition) error {
	if s.shared.dropped.Load() == 0 {
		return nil
	}
	at, err := s.refreshExternal(ctx)
	if err != nil {
		return err
	}
	slices.SortFunc(at.Dropped, byPosition)
	for _, p := range s.shared.droppedEvents(s.topicID) {
		if !isBelow(p, at.Folded) || hasPosition(at.Dropped, p) {
			continue
		}
		if p == *replayedFor {
			return fmt.Errorf("the rows include %s partition %d offset %d, which was dropped afterwards: raise the version to leave it out", p.Topic, p.Partition, p.Offset)
		}
		if err = s.replayExternal(ctx); err == nil {
			*replayedFor = p
		}
		break
	}
	return err
}

// replayExternal retries the parked events, and removes the dropped ones.
func (s *session) replayExternal(ctx context.Context) error {
	err := s.external.store.Replay(ctx, func(p *state.Parked) external.Event {
		r, err := s.parkedRecord(ctx, p)
		e := s.externalEvent(&r)
		if err != nil && !e.Dropped {
			e.Reason, e.Project = err.Error(), nil
		}
		return e
	})
	if err == nil {
		_, err = s.refreshExternal(ctx)
	}
	return err
}
