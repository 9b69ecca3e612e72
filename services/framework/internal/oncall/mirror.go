package oncall

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

const (
	// mirrorIdle is how long a mirror keeps its rows after the last list.
	mirrorIdle = 15 * time.Minute
	// mirrorBatch is the number of records that it folds in one transaction.
	mirrorBatch = 2000

	loading = "reading the partitions of other instances"
	repeat  = "; repeat the request to continue"
)

// A Mirror has the calls and timers of the partitions that an instance of a divided entity does not hold, without
// their requests and payloads. It reads them from the log, so a list needs no other instance to be alive or
// reachable. It is in memory, and exists only while an operator uses it.
type Mirror struct {
	log   *client.Client
	topic string
	fold  func(tx *state.Tx, r *client.Record)

	turn     chan struct{}   // has an element while the mirror is in use, and guards all below
	database *state.Database // nil while it is empty
	at       []int64         // the offsets after the folded records, by partition
	used     time.Time
}

// NewMirror returns an empty mirror. fold applies a record to the rows of the outbox, and passes its changes through Strip.
func NewMirror(log *client.Client, topic string, fold func(tx *state.Tx, r *client.Record)) *Mirror {
	return &Mirror{log: log, topic: topic, fold: fold, turn: make(chan struct{}, 1)}
}

// Strip returns changes without the data that no list shows.
func Strip(changes []outbox.Change) []outbox.Change {
	for i := range changes {
		if changes[i].Data = nil; changes[i].Note != nil {
			changes[i].Note.Response, changes[i].Note.Request = nil, nil
		}
	}
	return changes
}

// Read brings the partitions that are not held up to date, and visits their rows. If ctx ends first, it keeps what it has read.
func (m *Mirror) Read(ctx context.Context, held []bool, visit func(tx *state.Tx) error) (err error) {
	select {
	case m.turn <- struct{}{}:
		defer func() { m.used = time.Now(); <-m.turn }()
	case <-ctx.Done():
		return web.NewProblem(http.StatusServiceUnavailable, "%s for another request", loading).WithRetryAfter(1)
	}
	if m.database == nil {
		if m.database, err = state.Open(state.Config{FS: state.MemoryFS(), Dir: "mirror"}); err != nil {
			return err
		}
		m.at = make([]int64, len(held))
	}
	if err := m.catchUp(ctx, held); err != nil {
		return err
	}
	tx := m.database.Begin()
	defer tx.Discard()
	return errors.Join(visit(tx), tx.Err())
}

func (m *Mirror) catchUp(ctx context.Context, held []bool) error {
	end, err := m.log.StableOffsets(ctx, m.topic)
	if err != nil {
		return err
	}
	from, to, read := slices.Clone(m.at), slices.Clone(m.at), slices.Clone(m.at)
	for p := range to {
		if !held[p] {
			to[p] = max(to[p], end.Offset(m.topic, int32(p)))
		}
	}
	tx, count := m.database.Begin(), 0
	defer func() { tx.Discard() }()
	commit := func() error {
		err := tx.Commit()
		if tx.Discard(); err == nil {
			copy(m.at, read)
		}
		tx = m.database.Begin()
		return err
	}
	target := client.Offsets{m.topic: to}
	err = m.log.Replay(ctx, client.ReplayRequest{From: client.Offsets{m.topic: from}, To: target, Visit: func(r client.Record) error {
		m.fold(tx, &r)
		if read[r.Partition], count = r.Offset+1, count+1; count%mirrorBatch == 0 {
			return commit()
		}
		return nil
	}})
	if err == nil {
		read = to
	}
	if failed := commit(); failed != nil {
		return failed
	}
	if err != nil && ctx.Err() != nil && count > 0 {
		done := client.Offsets{m.topic: m.at}.Events()
		return web.NewProblem(http.StatusServiceUnavailable, "%s: %d of %d records%s", loading, done, target.Events(), repeat).WithRetryAfter(1)
	}
	return err
}

// Run frees the rows when they have not been used for a while, and when ctx ends. No Read may follow that.
func (m *Mirror) Run(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
		}
		m.turn <- struct{}{}
		if m.database != nil && (ctx.Err() != nil || time.Since(m.used) > mirrorIdle) {
			_ = m.database.Close() // It is only memory.
			m.database = nil
		}
		if ctx.Err() == nil { // A late Read must not open the database again.
			<-m.turn
		}
	}
}
