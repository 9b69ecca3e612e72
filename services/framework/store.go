package framework

import (
	"context"
	"errors"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// A store keeps the rows of a service, with their offsets and the parked events: in the instance's
// Pebble database, or in PostgreSQL. A session calls open, prepare and fold once, in that order.
type store interface {
	// open sets the session's position, and binds the rows to the cluster and its topics.
	open(ctx context.Context) error
	// prepare brings the rows in line with this release, and with the drops in the log.
	prepare(ctx context.Context) error
	// fold folds the log and advances the position, until ctx ends.
	fold(ctx context.Context, from client.Offsets) error
	// tend applies the drops of other instances. One goroutine calls it regularly once the rows have caught up.
	tend(ctx context.Context) error
	// parked lists parked records, replay retries them, and drop skips those that match and counts them.
	parked(ctx context.Context, limit int) (ParkedReport, error)
	replay(ctx context.Context) error
	drop(ctx context.Context, match func(*state.Parked) bool) (int, error)
	// digest hashes the rows. verify folds the log again beside them, and reports whether they agree.
	digest(ctx context.Context) (state.Digest, error)
	verify(ctx context.Context, report *RebuildReport, observe func(client.Progress)) error
	// close makes the rows durable. It follows even if open has failed.
	close() error
}

// A localStore is the store of one instance, in the database of its Core.
type localStore struct {
	*env
	topics   *topicView
	shared   *sharedLog
	folder   *folder
	holdings *holdings // nil unless the entity is divided
	config   state.Config
	rebuild  *rebuildStatus
	released func() // is called when a drop has unblocked streams

	tended [2]int64 // the numbers of drops and of changes to parked records at the last tend
}

func (s *localStore) open(ctx context.Context) error {
	return s.topics.bindFolded(ctx, s.core.database.Path())
}

func (s *localStore) prepare(ctx context.Context) error {
	if err := s.refoldOutdated(ctx); err != nil {
		return err
	}
	return s.exchangeDrops(ctx)
}

func (s *localStore) fold(ctx context.Context, from client.Offsets) error {
	s.spawn(s.folder.runSync)
	s.spawn(s.purge)
	if s.holdings != nil {
		return s.holdings.run(ctx)
	}
	return s.folder.run(ctx, s.folder.foldBacklog(ctx, from))
}

func (s *localStore) parked(_ context.Context, limit int) (ParkedReport, error) {
	tx := s.core.database.Begin()
	defer tx.Discard()
	report, err := ParkedOf(tx, limit)
	if holder := s.holder.Load(); holder != nil && len(holder.Copies().Current) < int(holder.Partitions()) {
		report.Held = describePartitions(holder.Copies().Current)
	}
	return report, err
}

func (s *localStore) replay(context.Context) error {
	_, err := s.core.Replay(nil)
	return err
}

func (s *localStore) digest(context.Context) (state.Digest, error) {
	tx := s.core.database.Begin()
	defer tx.Discard()
	return tx.Digest()
}

func (s *localStore) verify(ctx context.Context, report *RebuildReport, observe func(client.Progress)) error {
	live := s.core.database.Begin()
	defer live.Discard()
	rebuilt, err := Rebuild(ctx, RebuildRequest{
		Definition: *s.definition, State: s.config, Source: s.client, To: live.Folded(), Dropped: live.Dropped(), Progress: observe,
	})
	if err != nil {
		return err
	}
	return errors.Join(report.Verify(live, rebuilt), rebuilt.Close())
}

func (s *localStore) close() error { return s.folder.sync() }
