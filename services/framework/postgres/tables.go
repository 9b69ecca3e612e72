package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"
)

var createExtension = regexp.MustCompile(`(?i)\bcreate\s+extension\s+(if\s+not\s+exists\s+)?`)

// sharedSchema is the SQL for the schema in which the same user would create an extension with psql.
const sharedSchema = `coalesce((current_schemas(false))[2], 'public')`

// createTables runs Config.Tables in the version's new schema.
func (s *store) createTables(ctx context.Context, tx pgx.Tx) (err error) {
	// A database has each extension once, so all versions but the first find it there.
	tables, hint := createExtension.ReplaceAllString(s.model.config.Tables, "create extension if not exists "), "correct Config.Tables"
	// Version 0.4 has created extensions in a version's schema, and moving one may need a superuser.
	moves, err := generate(ctx, tx, `select format('alter extension %I set schema %I', extname, `+sharedSchema+`)
		from pg_extension join pg_namespace n on n.oid = extnamespace where nspname ~ $1`, s.model.schemaPattern())
	if err != nil {
		return err
	}
	if attempt(ctx, tx, moves) != nil {
		hint += ", or run as a superuser: " + moves
	}
	if createExtension.MatchString(tables) {
		err = s.shareExtensions(ctx, tx, tables)
	}
	if err == nil {
		_, err = tx.Exec(ctx, tables)
	}
	if hasCode(err, invalidSQL) && !hasCode(err, noPrivilege) {
		return mistakef("%w; %s", err, hint)
	} else if err != nil {
		return fmt.Errorf("create the tables: %w", err)
	}
	return nil
}

// shareExtensions creates the extensions of tables outside the version's schema, where the next version
// finds them, and where they outlive this one. A trial run shows which they are.
func (s *store) shareExtensions(ctx context.Context, tx pgx.Tx, tables string) error {
	trial, err := tx.Begin(ctx)
	if err != nil {
		return err
	}
	var creations string
	if _, err = trial.Exec(ctx, tables); err == nil {
		creations, err = generate(ctx, trial, `select format('create extension if not exists %I schema %I version %L cascade', extname, `+sharedSchema+`, extversion)
			from pg_extension where extnamespace = to_regnamespace($1) order by oid`, quote(s.schema))
	}
	if err := errors.Join(err, trial.Rollback(ctx)); err != nil {
		return err
	}
	return attempt(ctx, tx, creations)
}

// identifyRows gives a replica identity to the version's tables without a primary key. PostgreSQL
// rejects updates of such tables once a publication covers them.
func (s *store) identifyRows(ctx context.Context, tx pgx.Tx) error {
	changes, err := generate(ctx, tx, `select format('alter table %s replica identity full', c.oid::regclass) from pg_class c
		where relnamespace = to_regnamespace($1) and relkind = 'r' and relreplident = 'd' and pg_has_role(relowner, 'usage')
		and not exists (select from pg_index where indrelid = c.oid and indisprimary and indimmediate)`, quote(s.schema))
	if err == nil && changes != "" {
		err = attempt(ctx, tx, limitLockWait+";"+changes+"; set local lock_timeout to default")
	}
	if hasCode(err, lockTimeout) {
		return nil // A running dump must not delay the start. If a publication comes, the store is opened again.
	}
	return err
}

// generate joins the statements that a query returns.
func generate(ctx context.Context, tx pgx.Tx, query string, arguments ...any) (string, error) {
	rows, _ := tx.Query(ctx, query, arguments...)
	statements, err := pgx.CollectRows(rows, pgx.RowTo[string])
	return strings.Join(statements, "; "), err
}

// attempt runs statements in a savepoint, so that the transaction outlives their failure.
func attempt(ctx context.Context, tx pgx.Tx, statements string) error {
	if statements == "" {
		return nil
	}
	return pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, statements)
		return err
	})
}
