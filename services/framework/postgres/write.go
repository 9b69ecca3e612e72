package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/external"
)

// A deferred constraint would make the result depend on where a batch happens to end.
const beginWrite = "begin; set constraints all immediate; set local lock_timeout = '5s'"

// write runs change while it holds the lock of the checkpoint, and commits both. Because each write
// starts from the stored checkpoint, it is safe to repeat one whose outcome is unknown.
func (s *store) write(
	ctx context.Context, least client.Offsets, change func(pgx.Tx, *external.Checkpoint) error,
) (at external.Checkpoint, err error) {
	err = pgx.BeginTxFunc(ctx, s.pool, pgx.TxOptions{BeginQuery: beginWrite}, func(tx pgx.Tx) error {
		at, err = scanCheckpoint(tx.QueryRow(ctx, selectCheckpoint+" for update"))
		if err != nil {
			return err
		}
		if err := s.check(&at, least); err != nil {
			return err
		}
		err := change(tx, &at)
		if err == nil {
			err = s.saveCheckpoint(ctx, tx, &at)
		}
		if err != nil && (tx.Conn().IsClosed() || hasCode(err, canceled)) {
			return fmt.Errorf("%w: %w", errInterrupted, err)
		}
		return err
	})
	if errors.Is(err, errStale) {
		return s.write(ctx, least, change)
	}
	if hasCode(err, lockTimeout) {
		// PostgreSQL has no timeout for an instance that freezes or loses its network in the middle of
		// a batch. This disconnects such an instance, and nothing else.
		_, failure := s.pool.Exec(ctx, `select pg_terminate_backend(pid) from pg_stat_activity join pg_locks using (pid)
			where relation = to_regclass('stela_checkpoint') and mode = 'RowShareLock' and datname = current_database()
			and usename = session_user and application_name = current_setting('application_name')
			and wait_event_type = 'Client' and state_change < now() - interval '5 seconds'`)
		err = errors.Join(err, failure)
	}
	return at, err
}

// writtenRelations is the SQL for all that a transaction has written, also through a view or a trigger.
const writtenRelations = `array(select relation from pg_locks
	where pid = pg_backend_pid() and mode in ('RowExclusiveLock', 'AccessExclusiveLock'))`

// saveCheckpoint stores the checkpoint, and fails if the program has written outside the version's schema.
func (s *store) saveCheckpoint(ctx context.Context, tx pgx.Tx, at *external.Checkpoint) error {
	var outside *string
	err := tx.QueryRow(ctx, `with saved as (update stela_checkpoint set checkpoint = $1 where checkpoint <> $1)
		select min(relnamespace::regnamespace || '.' || relname) from pg_class
		where oid = any(`+writtenRelations+`) and relkind in ('r', 'p', 'f') and relpersistence <> 't'
		and relnamespace not in (to_regnamespace($2), 'pg_catalog'::regnamespace)`, at, quote(s.schema)).Scan(&outside)
	if outside == nil {
		return err
	}
	if triggered, err := s.metForeignTrigger(ctx, tx); triggered || err != nil {
		return err
	}
	return mistakef("a projection writes to %s, where each rebuild and version would count the events again: "+
		"create the table in Config.Tables, and name it without a schema", *outside)
}

// metForeignTrigger reports whether the transaction has written one of the version's tables on which
// another program has a trigger, a rule or a foreign key, as pg_repack and audits do. The locks do not
// tell those writes from a projection's. A rebuild or a new version begins without such triggers, so
// the check still stops a projection before it counts an event twice.
func (s *store) metForeignTrigger(ctx context.Context, tx pgx.Tx) (met bool, err error) {
	err = tx.QueryRow(ctx, `select exists (
		select from pg_class c join pg_namespace n on n.oid = relnamespace
		where nspname = $1 and c.oid = any(`+writtenRelations+`) and (
			exists (select from pg_trigger join pg_proc p on p.oid = tgfoid
				where tgrelid = c.oid and pronamespace <> 'pg_catalog'::regnamespace
				and (pronamespace <> n.oid or proowner <> nspowner))
			or exists (select from pg_rewrite where ev_class = c.oid and rulename <> '_RETURN')
			or exists (select from pg_constraint where confrelid = c.oid and connamespace <> n.oid)))`,
		s.schema).Scan(&met)
	return met, err
}
