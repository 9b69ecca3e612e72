package postgres

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/internal/panics"
)

const (
	// The first chunk is small, so that PostgreSQL starts early. Each further one has twice the size.
	firstChunk = 128
	// maxPrepared bounds the statements that a connection keeps, in case a program generates its SQL.
	maxPrepared = 512
)

// A Batch takes the statements of events. It is valid only during the call that gets it.
type Batch struct {
	ctx      context.Context
	conn     *pgx.Conn
	prepared map[string]*pgconn.StatementDescription // by SQL; it lives as long as conn
	encoder  pgx.ExtendedQueryBuilder
	err      error // the first one, after which nothing more is sent

	// Unlike pgx.Batch, this encodes the next chunk while PostgreSQL runs the previous one.
	chunk       *pgconn.Batch
	size, limit int
	sending     sync.WaitGroup // its goroutine owns the connection and sendErr
	sendErr     error
}

// runBatch runs the statements that fill adds. The error is a rejection if an event has caused it.
func runBatch(ctx context.Context, tx pgx.Tx, fill func(*Batch)) error {
	b := &Batch{ctx: ctx, conn: tx.Conn(), chunk: &pgconn.Batch{}, limit: firstChunk}
	kept := b.conn.PgConn().CustomData()
	if b.prepared, _ = kept["prepared"].(map[string]*pgconn.StatementDescription); b.prepared == nil {
		b.prepared = map[string]*pgconn.StatementDescription{}
		kept["prepared"] = b.prepared
	}
	if len(b.prepared) > maxPrepared || kept["stale"] != nil {
		delete(kept, "stale")
		clear(b.prepared)
		b.err = b.conn.DeallocateAll(ctx)
	}
	isFresh := len(b.prepared) == 0
	fill(b)
	b.flush()
	b.wait()
	switch {
	case hasCode(b.err, rejectedData...):
		return rejection{b.err}
	case b.sendErr != nil && !hitsEveryEvent(b.sendErr):
		if isFresh {
			return rejection{b.err}
		}
		// The tables may have changed since a statement was prepared. The values are to blame only if it
		// still prepares.
		kept["stale"] = true
		return errStale
	case isWrongSQL(b.err):
		return external.Blocker{Err: b.err}
	}
	return b.err
}

// Exec adds one statement, with arguments as for pgx. Statements run in order, in the transaction that
// moves the checkpoint. If PostgreSQL rejects the data, none of the event's statements count and the
// event is parked.
func (b *Batch) Exec(sql string, arguments ...any) {
	var invalid error
	if len(arguments) > 0 {
		if named, ok := arguments[0].(pgx.QueryRewriter); ok {
			sql, arguments, invalid = named.RewriteQuery(b.ctx, b.conn, sql, arguments[1:])
		}
	}
	statement := b.prepare(sql)
	if b.err == nil && invalid == nil && len(arguments) != len(statement.ParamOIDs) {
		const mismatch = "a statement has %d parameters and %d arguments: %s"
		b.err = external.Blocker{Err: fmt.Errorf(mismatch, len(statement.ParamOIDs), len(arguments), sql)}
	}
	if b.err != nil {
		return
	}
	if err := cmp.Or(invalid, b.encoder.Build(b.conn.TypeMap(), statement, arguments)); err != nil {
		b.err = rejection{err}
		return
	}
	b.chunk.ExecStatement(statement, b.encoder.ParamValues, b.encoder.ParamFormats, b.encoder.ResultFormats)
	if b.size++; b.size == b.limit {
		b.flush()
	}
}

func (b *Batch) prepare(sql string) *pgconn.StatementDescription {
	if statement := b.prepared[sql]; statement != nil {
		return statement
	}
	if b.wait(); b.err == nil {
		b.prepared[sql], b.err = b.conn.Prepare(b.ctx, sql, sql)
	}
	return b.prepared[sql]
}

func (b *Batch) wait() {
	b.sending.Wait()
	b.err = cmp.Or(b.sendErr, b.err)
}

func (b *Batch) flush() {
	if b.wait(); b.err != nil || b.size == 0 {
		return
	}
	chunk := b.chunk
	b.chunk, b.size, b.limit = &pgconn.Batch{}, 0, 2*b.limit
	b.sending.Go(func() { b.sendErr = b.conn.PgConn().ExecBatch(b.ctx, chunk).Close() })
}

func (b *Batch) project(e *external.Event, version int64) {
	defer func() {
		if cause := recover(); cause != nil && b.err == nil {
			b.err = rejection{fmt.Errorf("the projection panicked: %s", panics.Describe(cause))}
		}
	}()
	if e.Project != nil && b.err == nil {
		e.Project(b, version)
	}
}
