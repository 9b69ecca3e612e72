package broker

import (
	"context"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/recovery"
)

// Restore takes the place of Start: it fills an empty directory with a backup, as
// replication.Node.Restore describes, and lets erase apply the later erasures. The new cluster takes
// over from those in supersedes. Only Close may be called afterwards.
func Restore(b *Broker, backup func(record.Shard) replication.ShardBackup, restore meta.Restore, supersedes []string, erase func(*recovery.Restored) error) error {
	node := b.config.Replication
	return node.Restore(b.newStateMachine, backup, func() error {
		restored, err := recovery.OpenRestored(b.config.Index, node.Shards())
		if err == nil {
			err = erase(restored)
		}
		if err != nil {
			return err
		}
		nodes, err := node.Roster().Reset(restored.View().Registry(), false, supersedes)
		if err != nil {
			return err
		}
		return restored.Finish(nodes, restore)
	})
}

// HasPendingErasures reports whether the erasure of any stream is unfinished.
func (b *Broker) HasPendingErasures() (pending bool, err error) {
	for _, s := range b.dataShards() {
		if pending, err = s.eraser.IsPending(); pending || err != nil {
			break
		}
	}
	return pending, err
}

// AwaitErasures returns when no erasure is pending. The broker must have been started.
func (b *Broker) AwaitErasures(ctx context.Context) error {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		if pending, err := b.HasPendingErasures(); err != nil || !pending {
			return err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
