package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// granteeName is the SQL for the role in a row of aclexplode, as GRANT and REVOKE spell it.
const granteeName = `case grantee when 0 then 'public' else grantee::regrole::text end`

// replaceView points a view at this version's table, and gives no role more access than it had. It keeps
// the view, and what depends on it, if the table has only gained columns.
func (s *store) replaceView(ctx context.Context, tx pgx.Tx, name string) error {
	view, table := quote(s.model.name, name), quote(s.schema, name)
	var options string // such as security_invoker, which a replacement would reset
	if err := tx.QueryRow(ctx, `select coalesce(min(' with (' || array_to_string(reloptions, ',') || ')'), '')
		from pg_class where oid = to_regclass($1)`, view).Scan(&options); err != nil {
		return err
	}
	create := "create or replace view " + view + options + " as table " + table
	err := attempt(ctx, tx, create)
	var grants string
	if hasCode(err, invalidSQL) {
		if grants, err = selectGrants(ctx, tx, view, table); err == nil {
			_, err = tx.Exec(ctx, "drop view if exists "+view+";"+create)
		}
	}
	if err != nil {
		return err
	}
	// A new view gets the schema's default privileges, including those that were revoked from its predecessor.
	revocations, err := generate(ctx, tx, `select format('revoke %s on %s from %s', privilege_type, $1::text, `+granteeName+`)
		from pg_class c, aclexplode(relacl), `+s.grantsTable()+` before
		where c.oid = to_regclass($1) and before.name = relname and grantee <> relowner and `+grantText+` <> all(before.grants)`, view)
	if err != nil {
		return err
	}
	return attempt(ctx, tx, revocations+";"+grants)
}

// selectGrants returns the statements that grant SELECT as it is now, on a view and on those of its
// columns that the table has.
func selectGrants(ctx context.Context, tx pgx.Tx, view, table string) (string, error) {
	return generate(ctx, tx, `select format('grant select %s on %s to %s %s', part, $1::text, `+granteeName+`, case when is_grantable then 'with grant option' end)
		from (select '', relacl from pg_class where oid = to_regclass($1)
			union all select format('(%I)', attname), attacl from pg_attribute
			where attrelid = to_regclass($1) and attname in (select attname from pg_attribute where attrelid = to_regclass($2))
		) parts (part, acl), aclexplode(acl) where privilege_type = 'SELECT'`, view, table)
}

// grantText is the SQL for a row of aclexplode in the table of grants.
const grantText = `concat_ws(' ', privilege_type, ` + granteeName + `, is_grantable)`

func (s *store) grantsTable() string { return quote(s.model.name, "stela_grants") }

// restoreGrants grants SELECT on a view as recordGrants has last seen it, to the roles that still exist.
func (s *store) restoreGrants(ctx context.Context, tx pgx.Tx, name string) error {
	grants, err := generate(ctx, tx, `select format('grant select on %s to %s %s', $1::text, part[1],
			case when part[2] = 't' then 'with grant option' end)
		from `+s.grantsTable()+`, unnest(grants) recorded, regexp_match(recorded, '^SELECT (.*) ([tf])$') part
		where name = $2 and (part[1] = 'public' or to_regrole(part[1]) is not null)`, quote(s.model.name, name), name)
	if err != nil {
		return err
	}
	return attempt(ctx, tx, grants)
}

// recordGrants stores the grants of each view. They must outlast the view, which disappears with a
// dropped schema, and while a version without its table is published.
func (s *store) recordGrants(ctx context.Context, tx pgx.Tx) error {
	var exists bool
	err := tx.QueryRow(ctx, `select to_regclass($1) is not null`, s.grantsTable()).Scan(&exists)
	if err == nil && !exists {
		_, err = tx.Exec(ctx, `create table `+s.grantsTable()+` (name text primary key, grants text[] not null)`)
	}
	if err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `insert into `+s.grantsTable()+`
		select relname::text, array(select `+grantText+` from aclexplode(relacl) order by 1) from pg_class
		where relnamespace = to_regnamespace($1) and relkind = 'v' except table `+s.grantsTable()+`
		on conflict (name) do update set grants = excluded.grants`, quote(s.model.name))
	return err
}

// applyRowSecurity makes the views of protected rows use their reader's privileges. Otherwise they use
// their owner's, to whom no policy applies. The program's own views may show such rows too.
func (s *store) applyRowSecurity(ctx context.Context, tx pgx.Tx) error {
	changes, err := generate(ctx, tx, `with recursive protected (oid) as (
			select oid from pg_class where relrowsecurity
			union select ev_class from protected p
			join pg_depend on refclassid = 'pg_class'::regclass and refobjid = p.oid and classid = 'pg_rewrite'::regclass
			join pg_rewrite r on r.oid = objid)
		select format('alter view %s set (security_invoker = true)', oid::regclass) from protected join pg_class using (oid)
		where relnamespace = to_regnamespace($1) and relkind = 'v' and 'security_invoker=true' <> all(coalesce(reloptions, '{}'))
		and to_regclass($2 || '.' || quote_ident(relname)) is not null`, quote(s.model.name), quote(s.schema))
	if err != nil || changes == "" {
		return err
	}
	if _, err := tx.Exec(ctx, limitLockWait+";"+changes); err != nil {
		return fmt.Errorf("apply row security to the views: %w", err)
	}
	return nil
}

// checkRowSecurity returns an error if this version would show rows that the published one protects.
func (s *store) checkRowSecurity(ctx context.Context, tx pgx.Tx, published string) error {
	var name *string
	err := tx.QueryRow(ctx, `select min(relname::text) from pg_class theirs join pg_class ours using (relname)
		where theirs.relnamespace = to_regnamespace($1) and theirs.relrowsecurity
		and ours.relnamespace = to_regnamespace($2) and not ours.relrowsecurity`, quote(published), quote(s.schema)).Scan(&name)
	if name != nil {
		return fmt.Errorf("table %s would lose its row security: enable it in schema %s, or disable it in %s", *name, s.schema, published)
	}
	return err
}
