package postgres

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/state"
)

// snapshot calls visit with one state of the rows and its checkpoint. The check is part of the
// snapshot, so a query never sees a restored database that the instance has not noticed yet.
func (s *store) snapshot(ctx context.Context, least client.Offsets, visit func(pgx.Tx, external.Checkpoint) error) error {
	var blameVisit bool
	err := pgx.BeginTxFunc(ctx, s.queries, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
		at, err := scanCheckpoint(tx.QueryRow(ctx, `select checkpoint from stela_checkpoint`))
		if err == nil {
			err = s.check(&at, least)
		}
		if err == nil {
			err = visit(tx, at)
			blameVisit = err != nil && !tx.Conn().IsClosed()
		}
		return err
	})
	if err != nil && !blameVisit {
		return fmt.Errorf("%w: %w", external.ErrUnavailable, err)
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
		digest.Cut = at.Folded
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
