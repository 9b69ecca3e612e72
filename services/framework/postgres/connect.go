package postgres

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// connect creates the pools. Their connections get their settings by a statement, because PgBouncer
// rejects most settings in the startup message, and because the search path extends the database's own.
func (s *store) connect(ctx context.Context, config *pgxpool.Config) (err error) {
	const idleSetting = "idle_in_transaction_session_timeout"
	config.ConnConfig.ConnectTimeout = cmp.Or(config.ConnConfig.ConnectTimeout, connectTimeout)
	settings := config.ConnConfig.RuntimeParams
	settings["application_name"] = cmp.Or(settings["application_name"], s.schema)
	// An instance that freezes between two statements must not keep its locks.
	idleTimeout, path := cmp.Or(settings[idleSetting], "10s"), settings["search_path"]
	delete(settings, idleSetting)
	delete(settings, "search_path")
	if err := checkSessions(ctx, config.ConnConfig); err != nil {
		return err
	}
	config.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		if err := s.setEncoding(ctx, conn); err != nil {
			return err
		}
		// With this isolation, a writer that has waited for the lock sees what the previous one has committed.
		_, err := conn.Exec(ctx, `select set_config('default_transaction_isolation', 'read committed', false), set_config($1, $2, false),
			set_config('search_path', concat_ws(',', $3::text, nullif(coalesce(nullif($4, ''), current_setting('search_path')), ''),
				case $4 when '' then 'public' end), false)`, idleSetting, idleTimeout, quote(s.schema), path)
		return err
	}
	own := config.Copy()
	own.MaxConns, own.MinConns, own.MinIdleConns = ownConnections, 0, 0
	if s.pool, err = pgxpool.NewWithConfig(ctx, own); err != nil {
		return err
	}
	if s.queries, err = pgxpool.NewWithConfig(ctx, config); err != nil {
		s.pool.Close()
	}
	return err
}

// checkSessions rejects a pooler that shares a server's session among its clients. One version's
// search path would then reach other versions and other programs. Such a pooler gives two connections
// that take turns either the same process or changing ones.
func checkSessions(ctx context.Context, config *pgx.ConnConfig) error {
	const turns = 16
	ctx, cancel := context.WithTimeout(ctx, turns*config.ConnectTimeout)
	defer cancel()
	var conns [2]*pgx.Conn
	var processes [2]uint32
	for turn := range turns {
		i := turn % 2
		if conns[i] == nil {
			conn, err := pgx.ConnectConfig(ctx, config)
			if err != nil {
				return err
			}
			defer func() { _ = conn.Close(ctx) }() // It has changed nothing.
			conns[i] = conn
		}
		var process uint32
		err := conns[i].QueryRow(ctx, `select pg_backend_pid()`, pgx.QueryExecModeExec).Scan(&process)
		if isDirect := process == conns[i].PgConn().PID(); err != nil || isDirect {
			return err
		}
		if processes[i] = cmp.Or(processes[i], process); process != processes[i] || process == processes[1-i] {
			return mistakef("the URL leads to a pooler that shares sessions: use pool_mode = session, or connect directly")
		}
	}
	return nil
}
