package postgres

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/redact"
	"github.com/stela-db/stela/services/framework/internal/external"
)

const (
	// maxName leaves room for the suffixes within PostgreSQL's 63 bytes.
	maxName        = 40
	connectTimeout = 5 * time.Second
	// ownConnections are for the fold, the checkpoint's watch, a takeover and an operator's command.
	ownConnections = 4
)

// reservedName matches the schemas of PostgreSQL itself, and those of other models' versions.
var reservedName = regexp.MustCompile(`^(pg_.*|public|information_schema)$|` + versionSuffix)

const versionSuffix = `_(v|rebuild)[0-9]+$`

// Half-empty pages let PostgreSQL update a stream's row without touching the index. The settings of
// stela_advance make it use that index, even while the statistics are those of an empty table.
const ownTables = `
create table stela_checkpoint (checkpoint jsonb not null);
insert into stela_checkpoint values ('{"folded": {}}');
create table stela_streams (id uuid primary key, events bigint not null, erased boolean not null default false) with (fillfactor = 50);
create function stela_advance(ids uuid[], added bigint[]) returns setof stela_streams language sql
	set enable_seqscan = off set enable_hashjoin = off set enable_mergejoin = off set jit = off
	as 'update stela_streams s set events = s.events + u.n from unnest(ids, added) u (id, n) where s.id = u.id returning s.*';
create table stela_parked (stream uuid, sequence bigserial, record bytea not null, primary key (stream, sequence));
create table stela_version (version integer not null, fingerprint text not null, seen timestamptz not null default now())`

// A store is the connection of one instance to the schema of one version.
type store struct {
	external.Options
	model  *ReadModel
	schema string
	// Queries have a pool of their own, so that slow ones cannot hold up the fold.
	pool, queries *pgxpool.Pool
	origin        external.Origin // written only by Bind, before any concurrent use
	opened        time.Time
	swept         time.Time      // used only by Publish
	sweepErr      error          // of the last sweep; likewise
	retriedAt     client.Offsets // the checkpoint before the last retry; used only by Retry
	nextRetry     time.Time      // likewise
	// garbled says that the schema's text is not converted to the database's encoding. Only open sets it.
	garbled atomic.Bool
}

func quote(name ...string) string { return pgx.Identifier(name).Sanitize() }

func (m *ReadModel) schemaOf(version int) string { return fmt.Sprintf("%s_v%d", m.name, version) }

// schemaPattern matches the schemas of all versions and rebuilds.
func (m *ReadModel) schemaPattern() string { return "^" + regexp.QuoteMeta(m.name) + versionSuffix }

func (m *ReadModel) open(ctx context.Context, options external.Options) (external.Store, error) {
	config, err := pgxpool.ParseConfig(m.config.URL)
	switch {
	case m.config.URL == "":
		return nil, mistakef("the URL of PostgreSQL is empty: set it, as in postgres://user@host/database")
	case err != nil: // The error may quote a password.
		return nil, mistakef("the URL of PostgreSQL is invalid, or names a file that cannot be read: write it as in postgres://user@host/database")
	case config.ConnConfig.DefaultQueryExecMode != pgx.QueryExecModeCacheStatement:
		return nil, mistakef("the read model needs prepared statements: remove default_query_exec_mode from the URL")
	case options.Local && !network.IsLocalHost(config.ConnConfig.Host) && !filepath.IsAbs(config.ConnConfig.Host):
		return nil, mistakef("PostgreSQL is on %s and not on this machine: check the URL, or drop the schemas yourself", config.ConnConfig.Host)
	case len(m.name) > maxName || reservedName.MatchString(m.name):
		return nil, mistakef("the name cannot be that of a schema: choose another one, of up to %d characters and without a version", maxName)
	case m.config.Version < 0 || m.config.Version > math.MaxInt32:
		return nil, mistakef("version %d is out of range: count from 0", m.config.Version)
	}
	s := &store{Options: options, model: m, schema: m.schemaOf(m.config.Version), opened: time.Now()}
	if options.Scratch {
		s.schema = fmt.Sprintf("%s_rebuild%d", m.name, rand.Uint32())
	}
	if err := s.connect(ctx, config); err != nil {
		err = redact.Error(err, append(redact.InLogin(m.config.URL), config.ConnConfig.Password)...)
		if hasCode(err, wrongLogin...) {
			err = external.Blocker{Err: err}
		}
		return nil, err
	}
	if err := s.changeSchemas(ctx, func(tx pgx.Tx) error { return s.attach(ctx, tx) }); err != nil {
		defer s.Close()
		if views, _ := s.Views(ctx, external.Views{}); views.HeldByOlder { // The first error says more.
			err = external.Blocker{Err: err}
		}
		return nil, err
	}
	if s.garbled.Load() {
		s.pool.Reset()
		s.queries.Reset()
	}
	return s, nil
}

// changeSchemas runs a transaction while no other instance creates, publishes or removes a version.
func (s *store) changeSchemas(ctx context.Context, change func(pgx.Tx) error) error {
	return pgx.BeginFunc(ctx, s.pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `select pg_advisory_xact_lock(hashtext('stela'), hashtext($1))`, s.model.name); err != nil {
			return err
		}
		return change(tx)
	})
}

// attach creates the schema, or checks that it was created for the same declarations.
func (s *store) attach(ctx context.Context, tx pgx.Tx) error {
	var isOwner bool
	const owns = `select pg_has_role(nspowner, 'usage') from pg_namespace where nspname = $1`
	err := tx.QueryRow(ctx, owns, s.schema).Scan(&isOwner)
	if errors.Is(err, pgx.ErrNoRows) {
		err = s.create(ctx, tx)
		if hasCode(err, "") && !hasCode(err, serverTrouble...) { // The program's SQL or its user is to blame.
			return external.Blocker{Err: err}
		}
		return err
	}
	if err == nil {
		err = s.identifyRows(ctx, tx)
	}
	if err != nil {
		return err
	}
	var fingerprint string
	announce := `update ` + quote(s.schema, "stela_version") + ` set seen = now() returning fingerprint`
	err = tx.QueryRow(ctx, announce).Scan(&fingerprint)
	switch {
	case hasCode(err, undefinedTable), errors.Is(err, pgx.ErrNoRows):
		return fmt.Errorf("schema %s is not usable: %w; finish its restore, or drop it", s.schema, err)
	case hasCode(err, noPrivilege) && !isOwner:
		return external.Blocker{Err: fmt.Errorf("%w; connect as the owner of schema %s", err, s.schema)}
	case err != nil:
		return err
	}
	fingerprint, isConverted := strings.CutSuffix(fingerprint, convertedMark)
	if fingerprint != s.model.fingerprint() {
		const changed = "version %d was built with other tables or event types: raise Config.Version"
		return mistakef(changed, s.model.config.Version)
	}
	s.garbled.Store(needsConversion(tx.Conn()) && !isConverted)
	return nil
}

// create creates the schema with its tables.
func (s *store) create(ctx context.Context, tx pgx.Tx) error {
	if _, err := tx.Exec(ctx, "create schema "+quote(s.schema)+";"+ownTables); err != nil {
		return err
	}
	if err := s.createTables(ctx, tx); err != nil {
		return err
	}
	// A table elsewhere would be shared by all versions, and would count each event once per version.
	// Unlogged tables lose their rows in a crash, but the checkpoint would stay.
	var unsafe *string
	if err := tx.QueryRow(ctx, `select min(relname::text) from pg_class
		where xmin = pg_current_xact_id()::xid and relkind in ('r', 'p') and (relnamespace <> to_regnamespace($1) or relpersistence <> 'p')`,
		quote(s.schema)).Scan(&unsafe); err != nil {
		return err
	}
	if unsafe != nil {
		return mistakef("table %s would not stay in step with the checkpoint: create it without a schema, and neither unlogged nor temporary", *unsafe)
	}
	if err := s.identifyRows(ctx, tx); err != nil {
		return err
	}
	fingerprint := s.model.fingerprint()
	if needsConversion(tx.Conn()) {
		fingerprint += convertedMark
	}
	_, err := tx.Exec(ctx, `insert into stela_version values ($1, $2)`, s.model.config.Version, fingerprint)
	return err
}

// Place implements external.Store.
func (s *store) Place() string { return "the PostgreSQL schema " + s.schema }

// Close implements external.Store.
func (s *store) Close() {
	if s.Scratch {
		ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
		defer cancel()
		// After an error, a later sweep drops it.
		_ = pgx.BeginFunc(ctx, s.pool, func(tx pgx.Tx) error { return s.dropSchema(ctx, tx, s.schema) })
	}
	s.queries.Close()
	s.pool.Close()
}

// The subquery fails if there is more than one row.
const selectCheckpoint = `select checkpoint from stela_checkpoint where (select true from stela_checkpoint)`

func scanCheckpoint(row pgx.Row) (at external.Checkpoint, err error) {
	if err = row.Scan(&at); hasCode(err, undefinedTable) || errors.Is(err, pgx.ErrNoRows) {
		err = external.ErrReplaced
	} else if hasCode(err, severalRows) {
		err = errors.New("the version's schema has two checkpoints, so a restore has added rows to existing tables: " +
			"drop the schema to rebuild it")
	}
	return at, err
}

// Checkpoint implements external.Store.
func (s *store) Checkpoint(ctx context.Context) (external.Checkpoint, error) {
	return scanCheckpoint(s.pool.QueryRow(ctx, `
		with alive as (update stela_version set seen = now() where seen < now() - interval '5 seconds')
		`+selectCheckpoint))
}

// Bind implements external.Store.
func (s *store) Bind(ctx context.Context, checked, origin external.Origin) error {
	s.origin = origin
	tag, err := s.pool.Exec(ctx, `update stela_checkpoint set checkpoint = jsonb_set(checkpoint, '{origin}', $2)
		where coalesce(checkpoint->'origin', $1) in ($1, $2)`, checked, origin)
	if hasCode(err, undefinedTable) || err == nil && tag.RowsAffected() != 1 {
		return external.ErrReplaced
	}
	return err
}

// check returns an error unless the rows are from the instance's log and have reached the offsets.
func (s *store) check(at *external.Checkpoint, least client.Offsets) error {
	if at.Origin.Cluster != s.origin.Cluster || !maps.Equal(at.Origin.Topics, s.origin.Topics) || !at.Folded.Includes(least) {
		return external.ErrReplaced
	}
	return nil
}
