package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/stela-db/stela/services/framework/internal/external"
)

const (
	// settleTime lets the instances of other versions reconnect after an outage, before they count as gone.
	settleTime = 15 * time.Second
	// silentAfter is longer than the time between two signs of life of a version that has an instance.
	silentAfter = 10 * time.Second
	// overtakeTime bounds the pause of the old version's fold in one attempt to take over.
	overtakeTime = time.Second
	// Readers queue behind a waiting change of a view, so it gives up soon and is tried again. The time is
	// below the default deadlock_timeout, which would cancel a reader.
	limitLockWait = `set local lock_timeout = '250ms'`
)

// Publish implements external.Store.
func (s *store) Publish(ctx context.Context) error {
	own, settled, switched := s.model.config.Version, time.Since(s.opened) > settleTime, false
	err := s.changeSchemas(ctx, func(tx pgx.Tx) error {
		published, idle, err := versionIn(ctx, tx, s.model.name)
		switch {
		case err != nil:
			return err
		case published == own:
			// An administrator may change the grants or enable row security at any time.
			err := cmp.Or(s.recordGrants(ctx, tx), s.restoreViews(ctx, tx), s.applyRowSecurity(ctx, tx))
			if err != nil || !settled || time.Since(s.swept) < time.Minute {
				return err
			}
			s.swept = time.Now()
			s.sweepErr = s.sweep(ctx, tx, removeAfter)
			return nil
		case published > own && (!settled || idle < external.GoneAfter):
			return overtakenBy(published, idle)
		case published >= 0:
			if err := s.overtake(ctx, tx, published); err != nil {
				return external.TakeoverError{Err: fmt.Errorf("version %d stays published: %w", published, err)}
			}
		}
		switched = true
		return s.replaceViews(ctx, tx, published)
	})
	if failure, ok := errors.AsType[*pgconn.PgError](err); ok && failure.Code == hasDependents {
		err = fmt.Errorf("%q; drop the dependent object, and create it again after the takeover", failure.Detail)
	}
	if switched && err != nil {
		return external.TakeoverError{Err: fmt.Errorf("version %d cannot take over yet: %w", own, err)}
	}
	if switched {
		s.Logger.Info("published the version", "service", s.model.name, "version", own)
	}
	if s.garbled.Load() {
		return cmp.Or(err, s.sweepErr, errGarbled)
	}
	return cmp.Or(err, s.sweepErr)
}

// overtakenBy says what an operator should do with an instance whose version is older than the published one.
func overtakenBy(published int, idle time.Duration) error {
	if idle >= silentAfter {
		return fmt.Errorf("version %d has the views but no instance, so this version takes them back after a minute", published)
	}
	return fmt.Errorf("version %d has taken over, so this instance can be stopped unless you are rolling back", published)
}

// restoreViews creates the views that an administrator has dropped. It leaves out tables that have never had
// a view, because an administrator may have added them to the version's schema and not want them published.
func (s *store) restoreViews(ctx context.Context, tx pgx.Tx) error {
	rows, _ := tx.Query(ctx, `select name from `+s.grantsTable()+`
		where to_regclass($1 || '.' || quote_ident(name)) is null and to_regclass($2 || '.' || quote_ident(name)) is not null`,
		quote(s.model.name), quote(s.schema))
	names, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil || len(names) == 0 {
		return err
	}
	if _, err := tx.Exec(ctx, limitLockWait); err != nil {
		return err
	}
	for _, name := range names {
		err := s.replaceView(ctx, tx, name)
		if err == nil {
			err = s.restoreGrants(ctx, tx, name)
		}
		if err != nil {
			return fmt.Errorf("create the missing view %s: %w", name, err)
		}
		s.Logger.Warn("a published view was missing, and is created again", "service", s.model.name, "view", name)
	}
	return nil
}

// Views implements external.Store.
func (s *store) Views(ctx context.Context, last external.Views) (external.Views, error) {
	published, idle, err := versionIn(ctx, s.pool, s.model.name)
	if err != nil {
		return last, err
	}
	mayReconnect := last.HeldByOlder && time.Since(s.opened) <= settleTime
	isLive := idle < external.GoneAfter || mayReconnect
	isOlder := published >= 0 && published < s.model.config.Version
	return external.Views{HeldByOlder: isOlder && isLive, FoldedAt: time.Now().Add(-idle)}, nil
}

// A querier is a transaction or a pool.
type querier interface {
	QueryRow(ctx context.Context, sql string, arguments ...any) pgx.Row
}

// versionIn returns the version that a schema has or shows, or -1, and for how long it has had no instance.
func versionIn(ctx context.Context, tx querier, schema string) (version int, idle time.Duration, err error) {
	var exists bool
	err = tx.QueryRow(ctx, `select exists (select from pg_class c join pg_namespace n on n.oid = c.relnamespace
		where nspname = $1 and relname = 'stela_version')`, schema).Scan(&exists)
	if err != nil || !exists {
		return -1, 0, err
	}
	err = tx.QueryRow(ctx, `select version, now() - seen from `+quote(schema, "stela_version")).Scan(&version, &idle)
	return version, idle, err
}

// overtake stops the fold of the published version until tx ends, and waits until this version has
// all its events. Readers therefore never go back in time.
func (s *store) overtake(ctx context.Context, tx pgx.Tx, published int) error {
	old, err := scanCheckpoint(tx.QueryRow(ctx, `select checkpoint from `+quote(s.model.schemaOf(published), "stela_checkpoint")+` for update`))
	if err != nil {
		return err
	}
	maps.DeleteFunc(old.Folded, func(topic string, _ []int64) bool {
		return old.Origin.Cluster != s.origin.Cluster || old.Origin.Topics[topic] != s.origin.Topics[topic]
	})
	for started := time.Now(); time.Since(started) < overtakeTime; {
		at, err := scanCheckpoint(tx.QueryRow(ctx, `select checkpoint from stela_checkpoint, pg_sleep(0.005)`))
		switch {
		case err != nil:
			return err
		case at.Parked > old.Parked && published < s.model.config.Version: // In a rollback, the other version has stopped.
			return errors.New("it has fewer parked events; correct this version, or drop the events")
		case at.Folded.Includes(old.Folded):
			return nil
		}
	}
	return errors.New("this version has not caught up with it")
}

// replaceViews points the views at this version's tables.
func (s *store) replaceViews(ctx context.Context, tx pgx.Tx, published int) error {
	if _, err := tx.Exec(ctx, limitLockWait+"; create schema if not exists "+quote(s.model.name)); err != nil {
		return err
	}
	if err := cmp.Or(s.checkRowSecurity(ctx, tx, s.model.schemaOf(published)), s.recordGrants(ctx, tx)); err != nil {
		return err
	}
	before, err := tables(ctx, tx, s.model.schemaOf(published))
	if err != nil {
		return err
	}
	names, err := tables(ctx, tx, s.schema)
	if err != nil {
		return err
	}
	for _, name := range before {
		if !slices.Contains(names, name) {
			if _, err := tx.Exec(ctx, "drop view if exists "+quote(s.model.name, name)); err != nil {
				return err
			}
		}
	}
	for _, name := range append(names, "stela_version") {
		if err := s.replaceView(ctx, tx, name); err != nil {
			return err
		}
	}
	return s.applyRowSecurity(ctx, tx)
}
