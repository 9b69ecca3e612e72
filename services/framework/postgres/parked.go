package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/state"
)

// A parked event is stored as JSON in a bytea column, because jsonb rejects a zero byte in a string.
type parked struct {
	state.Parked
	RawKey []byte `json:"rawKey"` // JSON would change a Key that is not UTF-8
}

// BytesValue implements pgtype.BytesValuer.
func (p *parked) BytesValue() ([]byte, error) { return json.Marshal(parked{p.Parked, []byte(p.Key)}) }

// ScanBytes implements pgtype.BytesScanner.
func (p *parked) ScanBytes(data []byte) error {
	err := json.Unmarshal(data, p)
	p.Key = string(p.RawKey)
	return err
}

type parkedRow struct {
	Stream   pgtype.UUID
	Sequence int64
	Record   parked
}

// eachParked visits the parked events by stream and in order. It reads pages, so that it holds no
// connection during a visit.
func (s *store) eachParked(ctx context.Context, visit func(*parkedRow) (more bool, err error)) error {
	for last := (parkedRow{Stream: pgtype.UUID{Valid: true}}); ; {
		rows, _ := s.pool.Query(ctx, `select stream, sequence, record from stela_parked
			where (stream, sequence) > ($1, $2) order by stream, sequence limit 100`, last.Stream, last.Sequence)
		page, err := pgx.CollectRows(rows, pgx.RowToStructByPos[parkedRow])
		if err != nil || len(page) == 0 {
			return err
		}
		for _, last = range page {
			if more, err := visit(&last); !more || err != nil {
				return err
			}
		}
	}
}

// Parked implements external.Store.
func (s *store) Parked(ctx context.Context, visit func(*state.Parked) bool) error {
	return s.eachParked(ctx, func(row *parkedRow) (bool, error) { return visit(&row.Record.Parked), nil })
}

// retryPause is how many times longer the pause after a retry is than the retry's last pass. It keeps
// events whose rows never come from slowing down the fold.
const retryPause = 10

// Retry implements external.Store.
func (s *store) Retry(ctx context.Context, decode func(*state.Parked) external.Event) error {
	at, err := s.Checkpoint(ctx)
	if err != nil || at.Parked == 0 || s.retriedAt.Includes(at.Folded) || time.Now().Before(s.nextRetry) {
		return err
	}
	lastPass, err := s.replay(ctx, func(p *state.Parked) external.Event {
		if p.Reason == "" || slices.ContainsFunc(missingRow, func(code string) bool { return strings.HasSuffix(p.Reason, "(SQLSTATE "+code+")") }) {
			return decode(p)
		}
		return external.Event{Reason: p.Reason}
	})
	if err == nil {
		s.retriedAt, s.nextRetry = at.Folded, time.Now().Add(retryPause*lastPass)
	}
	return err
}

// Replay implements external.Store.
func (s *store) Replay(ctx context.Context, decode func(*state.Parked) external.Event) error {
	_, err := s.replay(ctx, decode)
	return err
}

// replay repeats its pass until nothing changes, because a released event may add a row that another
// one needs, and a fold may meanwhile queue an event behind one that the pass then releases.
func (s *store) replay(ctx context.Context, decode func(*state.Parked) external.Event) (lastPass time.Duration, err error) {
	var started time.Time
	for progress := true; progress && err == nil; {
		progress, started = false, time.Now()
		var stuck pgtype.UUID
		err = s.eachParked(ctx, func(row *parkedRow) (_ bool, err error) {
			e := decode(&row.Record.Parked)
			if row.Stream == stuck && !e.Dropped {
				return true, nil
			}
			if e.Reason == "" {
				err := s.release(ctx, row, &e)
				if !errors.As(err, new(rejection)) {
					progress = true
					return true, err
				}
				e.Reason = err.Error()
			}
			if stuck = row.Stream; e.Reason != row.Record.Reason {
				row.Record.Reason = e.Reason
				_, err = s.pool.Exec(ctx, `update stela_parked set record = $3 where stream = $1 and sequence = $2`, row.Stream, row.Sequence, &row.Record)
			}
			return true, err
		})
	}
	return time.Since(started), err
}

// release applies or drops a parked event, unless another instance has done that.
func (s *store) release(ctx context.Context, row *parkedRow, e *external.Event) error {
	_, err := s.write(ctx, nil, func(tx pgx.Tx, at *external.Checkpoint) error {
		tag, err := tx.Exec(ctx, `delete from stela_parked where stream = $1 and sequence = $2
			and ($3 or sequence = (select min(sequence) from stela_parked where stream = $1))`, row.Stream, row.Sequence, e.Dropped)
		if err != nil || tag.RowsAffected() == 0 {
			return err
		}
		if at.Parked--; e.Dropped {
			at.Dropped = append(at.Dropped, row.Record.RecordPosition)
		}
		return runBatch(ctx, tx, func(b *Batch) { b.project(e, row.Record.Version) })
	})
	return err
}
