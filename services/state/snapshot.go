package state

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// A snapshot is shared by the transactions that begin between two commits, because Pebble looks
// for compactions whenever one is closed.
type snapshot struct {
	*pebble.Snapshot
	after uint64 // it has at least this commit; see recentValues
	users atomic.Int64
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
		d.shared = &snapshot{Snapshot: d.pebble.NewSnapshot(), after: after}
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
	return s.Close()
}
