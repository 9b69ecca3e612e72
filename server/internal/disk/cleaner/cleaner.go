// Package cleaner frees disk space and checks stored data. It has three background jobs:
//
//   - The Cleaner applies retention, drops the partitions of deleted topics and expires idle
//     producers. The leader of a shard decides and replicates the result, so all replicas agree. On
//     every node, the Cleaner also deletes the log segments that hold no live records.
//   - The Compactor keeps only the newest record of each key in compacted topics, and moves live
//     records out of segments that are mostly dead. It also gathers small runs, which are slow to read,
//     and lowers the times that runs have inherited from a removed record.
//   - The Scrubber reads the log to find and repair damage while other nodes have good copies.
//
// The package guarantees the following:
//
//   - A segment is deleted only after the newest snapshot covers the deletion or relocation of its
//     records, so the index can always be rebuilt.
//   - In a cluster, one node's wrong clock cannot expire records.
//   - Records are destroyed only according to configs that the controller has just confirmed.
//   - Retention skips a partition while it is being compacted.
//
// Each job runs on its own goroutine from Start to Close. It logs errors and retries in its next pass.
package cleaner

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/clock"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const (
	// deletionDelay gathers deletions of topics before their partitions are dropped, and dropped partitions before their
	// segments are removed.
	deletionDelay = 500 * time.Millisecond
	// maxRemovalAttempts is how often segments are looked for after a partition was dropped, with twice the pause each time:
	// what a snapshot has to cover first cannot go at once.
	maxRemovalAttempts = 5
	// maxRemovalTime is for how long segments are removed before the other work has its turn: a large topic has thousands.
	maxRemovalTime = 10 * time.Second
	// retryDelay is how soon retention returns to a partition that another job was changing.
	retryDelay = 250 * time.Millisecond
	// Idle producers are looked for every ProducerExpiry / expiryFraction.
	expiryFraction = 24
)

// A Shard is this node's replica of a data shard. Methods that change it return when the change is committed and applied
// here; ErrNotLeader and ErrTimedOut leave it to the next leader, or the next pass.
type Shard interface {
	Times

	ID() record.Shard
	// Generation returns a number that no other leadership has; false while another node leads.
	Generation() (generation uint64, leading bool)
	// ConfirmedView returns metadata with every change that was acknowledged before the call. The
	// node's own view may be arbitrarily old, because leading a shard does not need the controller.
	ConfirmedView(ctx context.Context) (*meta.View, error)
	// Offsets returns where a partition begins and ends.
	Offsets(partition record.Partition) (start, end record.Offset, err error)
	// AdvanceLogStarts removes the records before these offsets.
	AdvanceLogStarts(ctx context.Context, starts []LogStart) error
	// DropPartitions removes the partitions for which isDeleted returns true.
	DropPartitions(ctx context.Context, isDeleted func(record.Partition) bool) error
	// ExpireProducers forgets the idempotent producers that have not written since a time, in milliseconds since 1970.
	ExpireProducers(ctx context.Context, since int64) error

	// TryLockState keeps the state from being replaced by a snapshot's until unlock; ok is false during a restore and after a failed one.
	TryLockState() (unlock func(), ok bool)
	// LastLogStart returns where a partition's local records begin, dropped or not, whether it was rewritten, and the entry that said so last.
	LastLogStart(partition record.Partition) (start record.Offset, rewritten bool, entry record.Index, err error)
	// TakeUnchanged returns an offset below which no run of a partition was replaced since the previous call in this
	// generation. Only retention may call it.
	TakeUnchanged(partition record.Partition) record.Offset
	// TakeAppended returns what was appended to a partition since the previous call. Only gathering may call it.
	TakeAppended(partition record.Partition) Appended
	// IsApplying reports whether the newest applied entry lies in a segment.
	IsApplying(segment int64) bool
	// Applied returns the newest entry that the index knows.
	Applied() record.Index
	// HasCommandsAfter reports whether a segment may hold commands that follow an entry.
	HasCommandsAfter(segment int64, entry record.Index) (bool, error)
	// SummarizeSegment returns what a segment holds of the shard when the index does not know it.
	SummarizeSegment(segment int64) ([]index.SegmentPartition, error)
	// ForgetSegment removes from the index what it knows of a segment.
	ForgetSegment(segment int64) error

	// Rewrite replaces stored runs by other batches.
	Rewrite(ctx context.Context, r *Rewrite) error
	// Compacted returns how far a partition is compacted.
	Compacted(partition record.Partition) (Compacted, error)
	SetCompacted(ctx context.Context, partition record.Partition, c Compacted) error
	// Transactions returns the offset up to which all transactions of a partition have ended, and those that were aborted between two
	// offsets, by their first offsets.
	Transactions(partition record.Partition, from, to record.Offset) (stable record.Offset, aborted []Aborted, err error)
	// ReadRun returns the batches of a run until release.
	ReadRun(run *index.Run) (batches []byte, release func(), err error)

	// ReadEventCommands returns the Commands for the Rewrite of a run of events, and how many bytes it has read for them.
	ReadEventCommands(run *index.Run) (commands []byte, read int, err error)
	// SummarizeEvents scans a sealed segment.
	SummarizeEvents(segment int64) (map[record.Partition]EventSummary, error)
}

// An Aborted is an aborted transaction of a producer in a partition.
type Aborted struct {
	ProducerID  int64
	First, Last record.Offset // its first record and its marker
}

// A LogStart is where a partition is to begin.
type LogStart struct {
	Partition record.Partition
	Offset    record.Offset
}

// Config is what a cleaner works with. Nothing of it is closed by the cleaner.
type Config struct {
	Log         *log.Log
	Index       *index.Index
	Replication *replication.Node
	Clock       *clock.Clock
	Shards      func() []Shard // the data shards of this node
	View        func() *meta.View

	// IsCompacting is Compactor.IsCompacting, or nil without a compactor.
	IsCompacting func(record.Partition) bool
	// ScanLocal visits a partition's records from one offset to before another, until visit returns false.
	// It fails instead of waiting for the tier.
	ScanLocal func(ctx context.Context, partition record.Partition, from, to record.Offset, visit func(record.Offset, *record.Record) bool) error

	RetentionInterval time.Duration        // between two passes
	ProducerExpiry    func() time.Duration // how long a producer may be idle
	MaxCatchUpBytes   int64                // how much stays for nodes that are catching up

	Logger *slog.Logger
}

// A Cleaner is the goroutine of a node that makes room.
type Cleaner struct {
	config         Config
	deletionSignal chan struct{} // of capacity 1: topics were deleted, or this node leads more
	dropSignal     chan struct{} // of capacity 1: partitions were dropped
	working        chan struct{} // used as a mutex, see Pause
	ctx            context.Context
	cancel         context.CancelFunc
	done           sync.WaitGroup

	deletions atomic.Uint64          // of the view that was last looked at
	holds     atomic.Pointer[[]Hold] // foundHolds at the end of the last pass

	// The fields below belong to the goroutine.

	retention          map[record.Partition]*retentionState
	countedRuns        int                       // how many runs retention has added up, which tests bound
	postponed          map[record.Partition]bool // partitions that were changing in the last pass
	foundHolds         map[Hold]bool             // by the last pass and its retries; the value is Overdue, which the key leaves false
	nextProducerExpiry time.Time                 // when idle producers are looked for next

	// The fields below are guarded by working. Only the goroutine writes the last three.

	events             eventSummaries
	liveReferences     map[int64]liveReference       // by segment: why it could not be removed the last time
	needsSnapshot      map[record.Shard]bool         // shards that may let go of segments once they have a newer snapshot
	deadSince          map[record.Shard]record.Index // by shard: the entry that removed the last live record of the segment that was checked last
	neededByRaft       int64                         // the newest segment that is dead and that Raft may ask for; 0: none
	removalTimedOut    bool                          // the last removal ended at maxRemovalTime
	retainedForCatchUp bool                          // it left segments to a node that is catching up
}

// New returns a cleaner that does nothing before Start.
func New(config Config) *Cleaner {
	c := &Cleaner{
		config: config, deletionSignal: make(chan struct{}, 1), dropSignal: make(chan struct{}, 1), working: make(chan struct{}, 1),
		liveReferences: map[int64]liveReference{}, needsSnapshot: map[record.Shard]bool{}, deadSince: map[record.Shard]record.Index{},
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Start begins to clean, until Close.
func (c *Cleaner) Start() {
	c.done.Go(c.run) // ends at Close
}

// Close ends the goroutine. A removal of thousands of segments is not waited for: the next start continues.
func (c *Cleaner) Close() {
	c.cancel()
	c.done.Wait()
}

// OnLeadership makes the cleaner look for deleted topics soon: the previous leader may not have dropped their partitions.
func (c *Cleaner) OnLeadership() { signal(c.deletionSignal) }

// OnMetadataChange makes the cleaner drop the partitions of deleted topics soon.
func (c *Cleaner) OnMetadataChange() {
	if n := c.config.View().Deletions(); c.deletions.Swap(n) != n {
		signal(c.deletionSignal)
	}
}

// OnDrop makes the cleaner remove the segments of a dropped partition soon: topics are deleted to make room.
func (c *Cleaner) OnDrop() { signal(c.dropSignal) }

// Pause keeps retention and the removal of segments from starting until resume. It fails while either
// is under way. A rewrite voids the sums of the former and the snapshots of the latter, so a steady
// flow of rewrites could keep them from ever finishing.
func (c *Cleaner) Pause() (resume func(), ok bool) {
	select {
	case c.working <- struct{}{}:
		return func() { <-c.working }, true
	default:
		return nil, false
	}
}

// beginWork waits for the end of a pause, and prevents the next one.
func (c *Cleaner) beginWork() (end func()) {
	c.working <- struct{}{}
	return func() { <-c.working }
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (c *Cleaner) run() {
	every := c.config.RetentionInterval
	interval, delay, removal := time.NewTimer(every), time.NewTimer(every), time.NewTimer(every)
	defer interval.Stop()
	defer delay.Stop()
	defer removal.Stop()
	attempts := maxRemovalAttempts // of the removal after a drop
	soon := false                  // it is about to begin
	var retry <-chan time.Time     // set while partitions are postponed
	for {
		if retry == nil && len(c.postponed) > 0 {
			retry = time.After(retryDelay)
		}
		select {
		case <-c.ctx.Done():
			return
		case <-retry:
			retry = nil
			c.retryRetention()
		case <-c.deletionSignal:
			delay.Reset(deletionDelay)
		case <-delay.C:
			c.dropDeletedPartitions()
		case <-c.dropSignal:
			if attempts = 1; !soon {
				soon = true
				removal.Reset(deletionDelay)
			}
		case <-removal.C:
			soon = false
			if c.RemoveSegments(); c.removalTimedOut || c.retainedForCatchUp {
				removal.Reset(2 * deletionDelay)
			} else if attempts < maxRemovalAttempts {
				removal.Reset(deletionDelay << attempts)
				attempts++
			}
		case <-interval.C:
			c.dropDeletedPartitions()
			c.applyRetention()
			c.expireProducers()
			if c.RemoveSegments(); c.removalTimedOut || c.retainedForCatchUp {
				removal.Reset(2 * deletionDelay)
			}
			interval.Reset(every)
		}
	}
}

// ledShards returns the shards that this node leads.
func (c *Cleaner) ledShards() []Shard {
	var led []Shard
	for _, s := range c.config.Shards() {
		if _, leading := s.Generation(); leading {
			led = append(led, s)
		}
	}
	return led
}

// logUnlessNotLeader logs an error, unless it leaves the work to the next leader or the next pass.
func (c *Cleaner) logUnlessNotLeader(what string, s Shard, err error) {
	if err != nil && !isLeftToNextLeader(err) {
		c.config.Logger.Error(what, "shard", s.ID(), "error", err)
	}
}

func isLeftToNextLeader(err error) bool {
	return errors.Is(err, apierr.ErrNotLeader) || errors.Is(err, apierr.ErrTimedOut)
}

// dropDeletedPartitions needs no confirmation: an old view knows fewer deletions, and none is undone.
func (c *Cleaner) dropDeletedPartitions() {
	view := c.config.View()
	for _, s := range c.ledShards() {
		c.logUnlessNotLeader("cannot remove deleted topics", s, s.DropPartitions(c.ctx, view.IsDeleted))
	}
}

// expireProducers forgets idempotent producers that have been idle for long.
func (c *Cleaner) expireProducers() {
	now := time.Now()
	reached, known := c.config.Clock.LowerBound()
	if now.Before(c.nextProducerExpiry) || !known || c.config.View().IsRetentionPaused() {
		return
	}
	for _, s := range c.ledShards() {
		if confirmedView(c.ctx, s, c.config.Logger) == nil { // the expiry may have been altered
			return
		}
		since := reached.Add(-c.config.ProducerExpiry()).UnixMilli()
		c.logUnlessNotLeader("cannot expire idle producers", s, s.ExpireProducers(c.ctx, since))
	}
	c.nextProducerExpiry = now.Add(c.config.ProducerExpiry() / expiryFraction)
}
