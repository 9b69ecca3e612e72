package state

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// A snapshot is shared by the transactions that begin between two commits, because Pebble looks
// for compactions whenever one is closed.
type snapshot struct {
	*pebble.Snapshot
	after uint64 // it has at least this commit; see recentValues
	users atomic.Int64
	open  *atomic.Int64 // the value of Database.readers that counts it
}

// acquireSnapshot returns a snapshot with all commits that have returned.
func (d *Database) acquireSnapshot() *snapshot {
	if d.scratch != nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.shared == nil {
		after := d.recent.committed.Load()
		d.shared = &snapshot{Snapshot: d.pebble.NewSnapshot(), after: after, open: d.readers}
		d.readers.Add(1)
		d.shared.users.Store(1) // until retireSnapshot
	}
	d.shared.users.Add(1)
	return d.shared
}

// retireSnapshot makes the next transaction take a new snapshot.
func (d *Database) retireSnapshot() error {
	d.mu.Lock()
	s := d.shared
	d.shared = nil
	d.mu.Unlock()
	return s.release()
}

func (s *snapshot) release() error {
	if s == nil || s.users.Add(-1) > 0 {
		return nil
	}
	defer s.open.Add(-1)
	return s.Close()
}

// readersPoll is the time between two looks at the transactions that awaitReaders waits for.
const readersPoll = 50 * time.Millisecond

// awaitReaders waits until all transactions have ended that are open now.
func (d *Database) awaitReaders(ctx context.Context) error {
	d.mu.Lock()
	open := d.readers
	d.readers = new(atomic.Int64)
	d.mu.Unlock()
	err := d.retireSnapshot()
	for err == nil && open.Load() > 0 {
		select {
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-time.After(readersPoll):
		}
	}
	return err
}
