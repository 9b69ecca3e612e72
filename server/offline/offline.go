// Package offline reads the topics of a stopped node from the segment files in
// its data directory. It needs a network only for a tier, and changes nothing.
//
// It returns stored batches and does not interpret their records. It opens the directory with
// the node's own code for recovery, state machines and index, on an overlay that keeps
// writes in memory (log.ReadOnlyOverlay), so it sees the same state as the node would
// at its next start.
//
// It returns only records that are known from this directory to be committed. On a node of a
// larger cluster the newest entries may be committed although the directory does not say so;
// they are left out, and Bounds returns where the committed part ends. After a graceful stop
// nothing is left out; after a crash another node's directory may have more.
//
// A missing index is rebuilt from the segments, in memory: a few dozen
// bytes for each append.
//
// Opening fails if another process uses the directory, if it is not a node's data directory, or if
// acknowledged data cannot be read. A Reader must be used by one goroutine at a time.
//
// This package is part of Stela's implementation, and its API may change in any release.
package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"slices"
	"sync"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/tier"
)

const (
	pooledBufferBytes = 16 << 20 // free memory that the pool keeps for reuse
	runsPerLookup     = 64       // read from the index at a time
)

// ErrUnknownTopic says that the directory has no such topic or partition.
var ErrUnknownTopic = errors.New("no such topic")

// Config says what to read.
type Config struct {
	// FS is the file system. Default: the operating system's.
	FS log.FS
	// Dir is a node's data directory.
	Dir string
	// Tier has the node's cold records. Without it, a read of those fails.
	Tier blob.Store
	// Logger gets warnings. Default: nothing is logged.
	Logger *slog.Logger
}

// A Reader reads one node's directory.
type Reader struct {
	log     *log.Log
	index   *index.Index
	broker  *broker.Broker
	hasTier bool
	erased  map[string]*laterErasures // by topic
	closers []func() error            // in the order of opening

	mu    sync.Mutex // guards fatal
	fatal error
}

// Open opens a node's data directory for reading. The caller closes the reader.
func Open(config Config) (*Reader, error) {
	if config.FS == nil {
		config.FS = log.OSFS()
	}
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	r := &Reader{hasTier: config.Tier != nil, erased: map[string]*laterErasures{}}
	if err := r.open(config); err != nil {
		return nil, errors.Join(fmt.Errorf("read data directory %s: %w", config.Dir, err), r.Close())
	}
	return r, nil
}

func (r *Reader) open(config Config) error {
	fs := config.FS
	identity, err := replication.ReadIdentity(fs, config.Dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return errors.New("it holds no identity, so it is not a node's data directory")
	}
	if err = cmp.Or(err, replication.CheckNotRestoring(fs, config.Dir)); err != nil {
		return err
	}
	// The lock needs write permission. Without it, or on a read-only file system, the directory is read without a lock.
	lock, err := fs.Lock(fs.PathJoin(config.Dir, "LOCK"))
	switch {
	case err == nil:
		r.closers = append(r.closers, lock.Close)
	case !errors.Is(err, iofs.ErrPermission) && !isReadOnly(err):
		return fmt.Errorf("a node runs on it, or it cannot be locked: %w", err)
	}
	view := log.ReadOnlyOverlay(fs)
	pool := frame.NewPool(pooledBufferBytes)
	r.log, err = log.Open(log.Config{
		FS: view, Dir: fs.PathJoin(config.Dir, "log"), Incarnation: identity.Incarnation, Pool: pool, Logger: config.Logger, Fatal: r.fail,
	})
	if err != nil {
		return err
	}
	r.closers = append(r.closers, r.log.Close)
	r.index, err = index.Open(index.Config{FS: view, Dir: fs.PathJoin(config.Dir, "index"), Logger: config.Logger, Fatal: r.fail})
	if err != nil {
		return err
	}
	r.closers = append(r.closers, r.index.Close)
	node, err := replication.New(replication.Config{
		Identity: *identity, FS: view, Dir: config.Dir, Log: r.log, Pool: pool, Logger: config.Logger, Fatal: r.fail,
	})
	if err != nil {
		return err
	}
	r.closers = append(r.closers, node.Close)
	r.broker, err = broker.New(broker.Config{
		Node: identity.Node, Replication: node, Log: r.log, Index: r.index, Pool: pool, Logger: config.Logger, Fatal: r.fail,
		Limits: broker.Settings{Tier: tier.Settings{Store: config.Tier}},
	})
	if err != nil {
		return err
	}
	r.closers = append(r.closers, r.broker.Close)
	return errors.Join(broker.Replay(r.broker), r.failure())
}

func (r *Reader) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fatal == nil {
		r.fatal = err
	}
}

func (r *Reader) failure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.fatal
}

// Close closes the reader.
func (r *Reader) Close() error {
	var errs []error
	for _, v := range slices.Backward(r.closers) {
		errs = append(errs, v())
	}
	r.closers = nil
	return errors.Join(errs...)
}

// Topics returns the names of all topics, in order.
func (r *Reader) Topics() []string {
	var names []string
	for topic := range r.broker.View().Topics() {
		names = append(names, topic.Name)
	}
	return names
}

// Restores returns the restores from a backup that the directory's data has gone through, the oldest first.
func (r *Reader) Restores() []meta.Restore { return r.broker.View().Restores() }

// TopicID returns the id of a topic, and whether the topic exists.
func (r *Reader) TopicID(topic string) (id record.TopicID, exists bool) {
	found := r.broker.View().TopicByName(topic)
	if found == nil {
		return id, false
	}
	return found.ID, true
}

// Bounds returns, for each partition of a topic, the first stored offset and the
// high watermark as far as the directory knows it.
func (r *Reader) Bounds(topic string) (start, end []record.Offset, err error) {
	found := r.broker.View().TopicByName(topic)
	if found == nil {
		return nil, nil, fmt.Errorf("topic %s: %w", topic, ErrUnknownTopic)
	}
	for number := range found.Partitions {
		p, err := r.broker.Partition(topic, int32(number))
		if err != nil {
			return nil, nil, fmt.Errorf("topic %s partition %d: %w", topic, number, err)
		}
		first, errFirst := p.LogStart()
		next, errNext := p.HighWatermark()
		if err := errors.Join(errFirst, errNext); err != nil {
			return nil, nil, fmt.Errorf("topic %s partition %d: %w", topic, number, err)
		}
		start, end = append(start, first), append(end, next)
	}
	return start, end, nil
}

// An OffsetRange is a part of a partition: the offsets from From up to, but not including, To.
type OffsetRange struct {
	Topic     string
	Partition int32
	From, To  record.Offset
}

// Read calls visit for the stored batches that contain the range's offsets, in order. Their checksums
// are verified. Their bytes are valid until visit returns.
func (r *Reader) Read(ctx context.Context, offsets OffsetRange, visit func(record.Batch) error) error {
	topic, partition, from, to := offsets.Topic, offsets.Partition, offsets.From, offsets.To
	found := r.broker.View().TopicByName(topic)
	if found == nil || partition < 0 || int(partition) >= len(found.Partitions) {
		return fmt.Errorf("topic %s partition %d: %w", topic, partition, ErrUnknownTopic)
	}
	info := found.Partitions[partition]
	var runs []index.Run
	for from < to {
		var err error
		if runs, err = r.index.Runs(info.Partition, from, runsPerLookup, runs[:0]); err != nil {
			return fmt.Errorf("topic %s partition %d: %w", topic, partition, err)
		}
		if len(runs) == 0 {
			return fmt.Errorf("topic %s partition %d: nothing is stored at offset %d", topic, partition, from)
		}
		announced := 0
		for i, run := range runs {
			if err := ctx.Err(); err != nil {
				return context.Cause(ctx)
			}
			if run.First >= to {
				return nil
			}
			if i == announced {
				announced += r.log.Shard(info.Shard).Announce(runs[i:], log.ReadAheadBytes)
			}
			if err := r.visitRun(ctx, tier.Request{Shard: info.Shard, Run: &run, From: from, To: to}, visit); err != nil {
				return fmt.Errorf("topic %s partition %d offset %d: %w", topic, partition, run.First, err)
			}
			from = run.Last + 1
		}
	}
	return nil
}

func (r *Reader) visitCold(ctx context.Context, request tier.Request, visit func(record.Batch) error) error {
	if !r.hasTier {
		row, err := layout.ReadPartitionRow(r.index, request.Shard, request.Run.Partition)
		return cmp.Or(err, fmt.Errorf("offsets %d to %d are not on the disk: %w", row.LogStart, row.ColdEnd-1, tier.ErrNeeded))
	}
	for request.From < min(request.To, request.Run.Last+1) {
		blocks, err := r.broker.Tier().Read(ctx, request)
		if failed, ok := errors.AsType[*tier.DownloadError](err); ok {
			err = fmt.Errorf("read from the tier: %w", failed.Cause)
		}
		if err != nil {
			_, wrongLocation := r.broker.Tier().Owner(ctx)
			return cmp.Or(wrongLocation, err)
		}
		err = visitBatches(blocks.Batches, visit)
		if blocks.Frame.Release(); err != nil {
			return err
		}
		request.From = blocks.Last + 1
	}
	return nil
}

func (r *Reader) visitRun(ctx context.Context, request tier.Request, visit func(record.Batch) error) error {
	shard, run := request.Shard, request.Run
	if run.IsCold() {
		return r.visitCold(ctx, request, visit)
	}
	b, pinned, err := r.log.Shard(shard).ReadRun(run)
	if err != nil {
		return err
	}
	defer pinned.Release()
	return visitBatches(b, visit)
}

func visitBatches(b []byte, visit func(record.Batch) error) (err error) {
	for len(b) > 0 {
		var batch record.Batch
		if batch, b, err = record.NextBatch(b); err != nil {
			return err
		}
		if err := visit(batch); err != nil {
			return err
		}
	}
	return nil
}
