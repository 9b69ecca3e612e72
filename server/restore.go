package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/broker"
	"github.com/stela-db/stela/server/meta"
	"github.com/stela-db/stela/server/recovery"
)

// restoreHangTimeout is generous because nothing waits for a restore but its operator.
const restoreHangTimeout = 10 * time.Minute

// RestoredFile is in the result of Restore until a node has started with it.
const RestoredFile = replication.RestoredName

// RestoreConfig says where to restore a backup.
type RestoreConfig struct {
	Data    string       // a directory that is empty or does not exist
	Node    int32        // the number of the node that will use it; default 1
	Storage log.FS       // default: the operating system's
	Logger  *slog.Logger // default: none
}

// Restored describes the result of Restore.
type Restored struct {
	Topics, Partitions int
	// LaterErasures counts the streams whose events were erased after the point, and now are in the result too.
	LaterErasures int
}

// Restore makes a directory the only node of a new cluster, with the data of a backup. Other nodes may
// join it. Retention is paused, so that old records do not expire at once. After an error the directory
// is empty again.
func Restore(ctx context.Context, from *backup.Reader, config RestoreConfig) (*Restored, error) {
	if config.Storage == nil {
		config.Storage = log.OSFS()
	}
	fs, dir := config.Storage, config.Data
	if names, err := listData(fs, dir); err != nil || len(names) > 0 {
		return nil, cmp.Or(err, fmt.Errorf("%s is not empty, and nothing was changed; restore into a new directory", dir))
	}
	if err := fsync.MkdirAll(fs, dir, private.DirMode); err != nil {
		return nil, err
	}
	lock, err := fs.Lock(fs.PathJoin(dir, "LOCK"))
	if err != nil {
		return nil, fmt.Errorf("data directory %s is in use by another process, or cannot be locked: %w", dir, err)
	}
	defer lock.Close()
	if names, err := listData(fs, dir); err != nil || len(names) > 1 { // Another process came first.
		return nil, cmp.Or(err, fmt.Errorf("%s is not empty; restore into a new directory", dir))
	}
	r := restorer{ctx: ctx, from: from}
	if err := r.run(config); err != nil {
		return nil, errors.Join(err, removeData(fs, dir))
	}
	return &r.Restored, nil
}

// listData lists a directory, except for what a new file system has in its root.
func listData(fs log.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		err = nil
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "lost+found" }), err
}

// removeData goes in the order of the names, so the mark of an unfinished restore goes last.
func removeData(fs log.FS, dir string) error {
	names, err := listData(fs, dir)
	for _, name := range slices.Sorted(slices.Values(names)) {
		err = cmp.Or(err, fs.RemoveAll(fs.PathJoin(dir, name)))
	}
	return err
}

type restorer struct {
	Restored
	ctx  context.Context
	from *backup.Reader
	node *stoppedNode
}

func (r *restorer) run(config RestoreConfig) error {
	fs, dir := config.Storage, config.Data
	if usage, err := fs.GetDiskUsage(dir); err == nil && usage.AvailBytes < uint64(r.from.Size()) {
		return fmt.Errorf("the restore needs %d MiB, and the disk of %s has %d MiB free", r.from.Size()>>20+1, dir, usage.AvailBytes>>20)
	}
	identity, err := replication.BeginRestore(fs, dir, replication.Identity{
		Node: cmp.Or(config.Node, DefaultNode), DataShards: r.from.FirstShards, AddedShards: len(r.from.Shards) - 1 - r.from.FirstShards,
	})
	if err != nil {
		return err
	}
	r.node = newStoppedNode(fs, dir, identity, cmp.Or(config.Logger, slog.New(slog.DiscardHandler)))
	hasErasures := false
	err = r.withBroker(func(b *broker.Broker) (err error) {
		if err = broker.Restore(b, r.from.Shard, meta.Restore{Point: r.from.Time, At: time.Now()}, r.eraseLater); err == nil {
			hasErasures, err = b.HasPendingErasures()
		}
		return err
	})
	if err == nil && hasErasures {
		err = r.withBroker(r.completeErasures)
	}
	if err != nil {
		return err
	}
	return replication.EndRestore(fs, dir)
}

func (r *restorer) withBroker(use func(*broker.Broker) error) error {
	config := r.node.logConfig()
	config.Direct, config.HangTimeout = true, restoreHangTimeout
	l, err := log.Open(config)
	if err != nil {
		return err
	}
	const never = 1000 * time.Hour // The cleaner must leave the data as it was at the point.
	b, err := r.node.openBroker(l, broker.Settings{RetentionInterval: never, CompactionInterval: never})
	if err == nil {
		err = use(b)
	}
	return errors.Join(r.node.failure(err), r.node.close())
}

// eraseLater applies the erasures that the store has recorded since the point.
func (r *restorer) eraseLater(restored *recovery.Restored) error {
	view := restored.View()
	r.Topics, r.Partitions = view.TopicCount(), view.PartitionCount()
	return r.from.Erasures(func(erasures []backup.Erasure, sameCluster bool) error {
		for _, e := range erasures {
			// A restored cluster keeps the ids of its topics, but may give a partition's number to another one.
			topic, number := view.Partition(e.Partition)
			if topic == nil || topic.ID != e.Topic && !(sameCluster && e.Topic == [16]byte{}) {
				continue
			}
			changed, err := restored.Erase(topic.Partitions[number], e.Key, e.Before)
			if err != nil {
				return err
			}
			if changed {
				r.LaterErasures++
			}
		}
		return nil
	})
}

// completeErasures runs the node without listeners until the erased data has left its files, so that
// no client or offline reader ever sees it.
func (r *restorer) completeErasures(b *broker.Broker) error {
	if err := b.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(r.ctx)
	defer cancel(nil)
	go func() { // ends with ctx
		select {
		case err := <-r.node.fatal:
			cancel(err)
		case <-ctx.Done():
		}
	}()
	return b.AwaitErasures(ctx)
}
