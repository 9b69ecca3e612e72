package replication

import (
	"errors"
	"fmt"
	"io"

	"github.com/stela-db/stela/log/record"
)

// ExportState takes a snapshot, and calls read with its index and the state machine's state. Together
// with the entries that the log has retained at any earlier time, that is what Restore needs.
func (g *Group) ExportState(read func(at record.Index, state io.Reader) error) error {
	if err := g.Snapshot(); err != nil {
		return fmt.Errorf("take a snapshot of shard %d: %w", g.number, err)
	}
	newest := g.newestSnapshot()
	if newest == nil {
		return fmt.Errorf("shard %d has no snapshot yet: %w", g.number, ErrNotReady)
	}
	meta, release := g.snapshots.acquire(newest.id())
	if meta == nil {
		return fmt.Errorf("the snapshot of shard %d was just replaced: %w", g.number, ErrNotReady)
	}
	defer release()
	_, state, err := g.snapshots.openRepairing(g.snapshots.path(meta.id()))
	if err != nil {
		return err
	}
	return errors.Join(read(record.Index(meta.Index), state), state.Close())
}
