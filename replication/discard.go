package replication

import (
	"errors"
	"fmt"

	"github.com/stela-db/stela/log/record"
)

// PrepareDiscard makes the group independent of batches that are not live from entry deadSince on,
// so that the caller can purge them from the log. It takes a snapshot that covers that entry, and
// compacts the Raft log up to entry through, as far as the connected followers allow.
func (g *Group) PrepareDiscard(deadSince, through record.Index) error {
	in := g.currentInstance()
	if in == nil {
		return ErrNotReady
	}
	if needed := max(deadSince, through); g.SnapshotIndex() < needed {
		if err := g.Snapshot(); err != nil {
			return fmt.Errorf("take a snapshot: %w", err)
		}
		if g.SnapshotIndex() < needed {
			return fmt.Errorf("no snapshot covers entry %d yet", needed)
		}
	}
	if !g.TryDiscard(deadSince, false) {
		return errors.New("a node that is catching up still needs the old entries")
	}
	if err := errors.Join(in.store.compactThrough(through), g.log.WaitBackfill()); err != nil {
		return err
	}
	// If the compaction's marker were lost unnoticed, purged entries would be in the Raft log
	// again.
	return g.node.recordLogEnd()
}

// IsInstalling reports whether this node is fetching or installing a snapshot, with which it copies
// old entries from other nodes.
func (g *Group) IsInstalling() bool { return g.installer.running.Load() > 0 }

// HasBackup reports whether the data directory still holds the data of an earlier incarnation.
func (n *Node) HasBackup() (bool, error) {
	paths, err := listBackups(n.config.FS, n.config.Dir)
	return len(paths) > 0, err
}
