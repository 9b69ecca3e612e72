package postgres

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/state"
)

// errRewritten says that a snapshot is older than a table's files, in which it therefore sees no rows.
var errRewritten = errors.New("a table was rewritten during the query")

// snapshot calls visit with one state of the rows and its checkpoint. The check is part of the
// snapshot, so a query never sees a restored database that the instance has not noticed yet. It calls
// visit again if a table was rewritten meanwhile.
func (s *store) snapshot(ctx context.Context, least client.Offsets, visit func(pgx.Tx, external.Checkpoint) error) error {
	var blameVisit bool
	err := pgx.BeginTxFunc(ctx, s.queries, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
		at, err := scanCheckpoint(tx.QueryRow(ctx, `select checkpoint from stela_checkpoint`))
		if err == nil {
			err = s.check(&at, least)
		}
		if err != nil {
			return err
		}
		err = visit(tx, at)
		if session := tx.Conn().PgConn(); session.TxStatus() == inTransaction && !session.IsBusy() {
			if err := s.checkRewrites(ctx, tx); err != nil {
				return err
			}
		}
		blameVisit = err != nil && !tx.Conn().IsClosed()
		return err
	})
	if errors.Is(err, errRewritten) {
		return s.snapshot(ctx, least, visit)
	}
	if err != nil && !blameVisit {
		return fmt.Errorf("%w: %w", external.ErrUnavailable, err)
	}
	return err
}

// inTransaction is the status of a session whose transaction has not failed.
const inTransaction = 'T'

// checkRewrites returns errRewritten if ALTER TABLE, TRUNCATE or pg_repack has replaced a table that tx
// has read. pg_class shows a table's file as of the snapshot, and pg_relation_filenode the present one.
// Locking the tables before the snapshot would make every query wait for the rewrite of any table.
func (s *store) checkRewrites(ctx context.Context, tx pgx.Tx) error {
	var rewritten bool
	err := tx.QueryRow(ctx, `select exists (select from pg_depend
		where refclassid = 'pg_namespace'::regclass and refobjid = to_regnamespace($1) and classid = 'pg_class'::regclass
		and case when pg_relation_filenode(objid) <> (select relfilenode from pg_class where oid = objid)
			then objid in (select relation from pg_locks where pid = pg_backend_pid()) end)`,
		quote(s.schema)).Scan(&rewritten)
	if rewritten {
		return errRewritten
	}
	return err
}

// Read implements external.Store.
func (s *store) Read(ctx context.Context, least client.Offsets, visit func(any) error) error {
	return s.snapshot(ctx, least, func(tx pgx.Tx, _ external.Checkpoint) error { return visit(tx) })
}

// tables returns the program's tables and views in a version's schema.
func tables(ctx context.Context, tx pgx.Tx, schema string) ([]string, error) {
	rows, _ := tx.Query(ctx, `select relname::text from pg_class
		where relnamespace = to_regnamespace($1) and relkind in ('r', 'p', 'v') and not relispartition
		and relname not in ('stela_checkpoint', 'stela_streams', 'stela_parked', 'stela_version') order by 1`, quote(schema))
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// Digest implements external.Store. It adds up the hashes of a table's rows, which needs no sort.
func (s *store) Digest(ctx context.Context) (digest state.Digest, err error) {
	hash := sha256.New()
	err = s.snapshot(ctx, nil, func(tx pgx.Tx, at external.Checkpoint) error {
		digest = state.Digest{Cut: at.Folded}
		hash.Reset()
		fmt.Fprintln(hash, at.Parked)
		names, err := tables(ctx, tx, s.schema)
		for _, name := range names {
			var count int64
			var sum string
			if err := tx.QueryRow(ctx, `select count(*), coalesce(sum(hashtextextended(row(t.*)::text, 0)), 0)::text from `+quote(name)+` t`).Scan(&count, &sum); err != nil {
				return err
			}
			digest.Keys += count
			fmt.Fprintln(hash, name, count, sum)
		}
		return err
	})
	hash.Sum(digest.Sum[:0])
	return digest, err
}
