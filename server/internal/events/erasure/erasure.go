// Package erasure removes the bytes of erased events from the disks of all nodes. An erasure has
// three steps, whose progress is part of the shard's replicated state:
//
//  1. The shard's leader rewrites the runs that hold the events, and redacts the events: they
//     lose their data and keep their identity. All earlier copies of those runs are
//     dead from then on.
//  2. Each node purges the dead batches of event stores from its own segment files. It does not look
//     for keys or offsets, so it also finds copies that were never committed. It spares only
//     the copies that equal their live batches. It also purges all that is left of deleted topics.
//  3. When all nodes have been free of those batches at the same moment, none can get them back from
//     another. The leader then has the dead letters about the events erased, and marks the erasure as done.
//
// A record that belongs to no stream, such as a dead letter, takes the same steps by its position.
//
// Every step handles all waiting erasures together, and can be repeated after a crash or by another
// leader. docs/erasure.md describes the limits, and docs/reference/http.md the costs.
package erasure

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/tier"
)

const (
	// gatherDelay lets the erasures of a burst share one round. It is also the first pause before a
	// round is repeated.
	gatherDelay = 100 * time.Millisecond
	// maxRetryDelay bounds that pause, which grows while the work stays unfinished.
	maxRetryDelay = 5 * time.Second
)

// A Shard is this node's replica of a data shard.
type Shard interface {
	cleaner.Shard
	// Commit replicates commands and waits until they are applied here.
	Commit(ctx context.Context, commands []byte) error
	// Restores returns a number that changes with every restore of the state, and is odd while the
	// index has only a part of it.
	Restores() uint64
}

// Config is what an eraser works with. The eraser closes none of it.
type Config struct {
	Node        int32
	Shard       Shard
	Log         *log.Log
	Index       *index.Index
	Replication *replication.Node
	Tier        *tier.Tier
	View        func() *meta.View
	// Eraser returns this node's eraser of a shard, or nil if that is not running yet.
	Eraser func(record.Shard) *Eraser
	// RemoveSegment is cleaner.Cleaner.TryRemove.
	RemoveSegment func(ctx context.Context, segment int64) bool
	// Partition returns this node's replica of a partition.
	Partition func(record.Partition) (Partition, error)
	// Reserve returns an error if some disk of the cluster has no room for that many bytes.
	Reserve func(bytes int) error

	Records              func(record.Batch) iter.Seq2[record.Record, error]
	Codecs               *record.Codecs
	MaxRunBytes          int // of a rewritten run with its commands
	MaxDecompressedBytes int // of a batch

	Logger *slog.Logger
}

// An Eraser carries out the erasures of one shard on one node.
type Eraser struct {
	leader  leader
	purger  purger
	awaited atomic.Uint64 // the newest entry that was passed to Wake
	cancel  context.CancelFunc
	ctx     context.Context
	running sync.WaitGroup
}

// New returns an eraser that does nothing before Start.
func New(config Config) *Eraser {
	e := &Eraser{}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.purger = purger{
		Config: &config, wake: make(signal, 1), process: rand.Int64(), changed: map[int64]record.Index{},
		checked: map[int64]time.Time{}, deletedLock: make(chan struct{}, 1),
		log: config.Log.Shard(config.Shard.ID()), group: config.Replication.Group(config.Shard.ID()),
	}
	e.leader = leader{Config: &config, wake: make(signal, 1), local: &e.purger, letterTopics: map[record.Partition]*letterTopics{}}
	return e
}

// Start begins to work, until Close.
func (e *Eraser) Start() {
	e.running.Go(func() { e.repeat(e.leader.wake, e.leader.round) })
	e.running.Go(func() { e.repeat(e.purger.wake, e.purger.round) })
}

// Close ends the goroutines after the entry or segment that they are writing.
func (e *Eraser) Close() {
	e.cancel()
	e.running.Wait()
}

// Wake makes the eraser look for work once an entry that changes its rows is applied. The entry is
// 0 after a start, a restore or a change of the leader.
func (e *Eraser) Wake(entry record.Index) {
	if entry != 0 {
		e.awaited.Store(uint64(entry))
	}
	e.leader.wake.send()
	e.purger.wake.send()
}

// OnRewrite must be called before the index shows that an entry has replaced a run of events.
func (e *Eraser) OnRewrite(entry record.Index, replaced *index.Run) {
	e.purger.noteChange(log.SegmentOf(replaced.Position), entry)
}

// OnUnknownChange is OnRewrite for an entry by which events in any segment may be dead.
func (e *Eraser) OnUnknownChange(entry record.Index) { e.purger.noteChange(anySegment, entry) }

// Stats describe a node's work as the leader of a shard.
type Stats struct {
	Pending    int64 // streams and records whose erasure is not done
	Completed  int64 // erasures, since the start
	Redactions int64 // events, since the start
}

// Stats returns the counts. Any goroutine may call it.
func (e *Eraser) Stats() Stats {
	return Stats{Pending: e.leader.pending.Load(), Completed: e.leader.completed.Load(), Redactions: e.leader.redactions.Load()}
}

// A signal has capacity 1.
type signal chan struct{}

func (s signal) send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// repeat calls round after each signal, and again until it reports that nothing is left.
func (e *Eraser) repeat(wake signal, round func(context.Context) (finished bool)) {
	var retry <-chan time.Time
	for delay := gatherDelay; ; {
		select {
		case <-wake:
			delay = gatherDelay
		case <-retry:
			delay = min(delay+delay/4, maxRetryDelay)
		case <-e.ctx.Done():
		}
		if sleep.For(e.ctx, gatherDelay) != nil {
			return
		}
		early := e.leader.Shard.Applied() < record.Index(e.awaited.Load())
		if retry = nil; !round(e.ctx) || early {
			retry = time.After(delay)
		}
	}
}

// readErasures returns the shard's unfinished erasures.
func readErasures(c *Config) ([]layout.Erasure, error) {
	ofStreams, err := readRows(c, kinds.RowErasure, layout.ParseErasure)
	ofRecords, recordErr := readRows(c, kinds.RowRecordErasure, layout.ParseErasure)
	return append(ofStreams, ofRecords...), errors.Join(err, recordErr)
}

// readRows returns all of the shard's rows of a kind.
func readRows[T any](c *Config, kind byte, parse func(key, value []byte) (T, error)) ([]T, error) {
	var all []T
	rows, scanError := c.Index.Scan(c.Shard.ID(), []byte{kind})
	for key, value := range rows {
		row, err := parse(key, value)
		if err != nil {
			return nil, err
		}
		all = append(all, row)
	}
	return all, scanError()
}
