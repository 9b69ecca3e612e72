package postgres

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// removeAfter is how long an unpublished version is kept without an instance. It must go at some
// time, since erasures no longer reach it.
const removeAfter = time.Hour

// RemoveVersions implements external.Store.
func (s *store) RemoveVersions(ctx context.Context) error {
	return s.changeSchemas(ctx, func(tx pgx.Tx) error { return s.sweep(ctx, tx, math.MinInt64) })
}

// sweep drops the schemas of unused versions and of interrupted rebuilds. Each has a savepoint, so that
// one which has to stay does not keep the others.
func (s *store) sweep(ctx context.Context, tx pgx.Tx, maxIdle time.Duration) error {
	rows, _ := tx.Query(ctx, `select nspname::text from pg_namespace where nspname ~ $1 and nspname <> $2 order by 1`,
		s.model.schemaPattern(), s.schema)
	schemas, err := pgx.CollectRows(rows, pgx.RowTo[string])
	var reasons []string
	for _, schema := range schemas {
		err := pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
			version, idle, err := versionIn(ctx, tx, schema)
			if err != nil || version < 0 || idle <= maxIdle {
				return err
			}
			if err := s.dropSchema(ctx, tx, schema); err != nil {
				return err
			}
			s.Logger.Info("dropped an unused version", "service", s.model.name, "schema", schema)
			return nil
		})
		if err != nil {
			reasons = append(reasons, fmt.Sprintf("schema %s stays, and erasures do not reach it: %v", schema, err))
		}
	}
	if len(reasons) > 0 {
		return errors.New(strings.Join(reasons, "; "))
	}
	return err
}

// dropSchema drops a version's schema, unless that would reach an object that is not the service's.
// After an error, the caller must roll tx back.
func (s *store) dropSchema(ctx context.Context, tx pgx.Tx, schema string) error {
	if err := s.checkDependents(ctx, tx, schema); err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, limitLockWait+"; drop schema "+quote(schema)+" cascade"); err != nil {
		return err
	}
	// Another session still sees the schema, with any object that was created since the first check.
	return s.checkDependents(ctx, s.pool, schema)
}

// selectDependent finds an object that DROP SCHEMA $1 CASCADE would drop or change, and that is not the
// service's. The service has the objects in that schema that have the schema's owner, and their views in
// schema $2. It also has their parts, such as indexes, triggers and casts, unless a part is in another schema.
const selectDependent = `
with recursive owners as (
	select classid, objid, refobjid as owner from pg_shdepend
	where deptype = 'o' and dbid = (select oid from pg_database where datname = current_database())
), own (class, id) as (
	select 'pg_namespace'::regclass::oid, to_regnamespace($1)::oid
	union select 'pg_class'::regclass::oid, v.oid from pg_class v
		join pg_class t on t.relname = v.relname and t.relnamespace = to_regnamespace($1)
		join pg_rewrite r on r.ev_class = v.oid
		join pg_depend on classid = r.tableoid and objid = r.oid and refclassid = t.tableoid and refobjid = t.oid
		where v.relnamespace = to_regnamespace($2) and v.relkind = 'v'
	union select d.classid, d.objid from own join pg_depend d on (refclassid, refobjid) = (class, id)
		where case
		when deptype = 'a' then not exists (select from pg_depend where (classid, objid) = (d.classid, d.objid)
			and refclassid = 'pg_namespace'::regclass and refobjid <> to_regnamespace($1))
		when class = 'pg_namespace'::regclass then (select owner from owners where (classid, objid) = (class, id))
			is not distinct from (select owner from owners where (classid, objid) = (d.classid, d.objid))
		else deptype <> 'n' or d.classid = 'pg_cast'::regclass end
)
select min(coalesce(
	(select pg_describe_object(refclassid, refobjid, refobjsubid) from pg_depend
		where (classid, objid, deptype) = (d.classid, d.objid, 'i') limit 1),
	pg_describe_object(d.classid, d.objid, d.objsubid)))
from own join pg_depend d on (refclassid, refobjid) = (class, id) where (d.classid, d.objid) not in (table own)`

func (s *store) checkDependents(ctx context.Context, session querier, schema string) error {
	var dependent *string
	err := session.QueryRow(ctx, selectDependent, quote(schema), quote(s.model.name)).Scan(&dependent)
	if dependent != nil {
		return fmt.Errorf("%q depends on it; change or drop that object", *dependent)
	}
	return err
}
