package cleaner

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/clock"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A Rewrite replaces consecutive runs of one partition by batches with the same offsets, of which some may be missing.
type Rewrite struct {
	Generation  uint64 // of the leadership in which the runs were read: another leader may have rewritten them
	First, Last index.Run
	Count       int // of the runs
	Batches     []byte
	Commands    []byte // what the entries of the runs say about events of streams

	entries record.Index // the sum of the entries of the runs that were passed to Extend
}

// Bytes returns about the size of its entry.
func (r *Rewrite) Bytes() int { return len(r.Batches) + len(r.Commands) }

// Extend adds the next run to those that are replaced.
func (r *Rewrite) Extend(run *index.Run) {
	if r.Count == 0 {
		r.First = *run
	}
	r.Last = *run
	r.Count++
	r.entries += run.Index
}

// IsOutdated reports whether another rewrite has replaced a run that was passed to Extend. That either
// joins runs or moves one to a later entry, so it changes their count or the sum of their entries.
func (r *Rewrite) IsOutdated(db *index.Index) (bool, error) {
	if r.entries == 0 {
		return false, nil
	}
	var now Rewrite
	err := EachRun(db, r.First.Partition, r.First.First, r.Last.Last+1, func(run *index.Run) (bool, error) {
		now.Extend(run)
		return true, nil
	})
	return now.Count != r.Count || now.entries != r.entries, err
}

// CompactorConfig is what a compactor works with. Nothing of it is closed by the compactor.
type CompactorConfig struct {
	Log    *log.Log
	Index  *index.Index
	Clock  *clock.Clock
	Shards func() []Shard // the data shards of this node
	View   func() *meta.View

	Records func(record.Batch) iter.Seq2[record.Record, error]
	Codecs  *record.Codecs

	Interval       time.Duration  // the longest time between two rounds
	BytesPerSecond func() float64 // limits the sum of what is read and written; may be infinite
	IngestedBytes  func() int64   // written to the log so far, without the rewrites of all shards
	MaxEntryBytes  int            // about the size of the entries that it writes
	OnRewrite      func()         // a segment may have lost its last live records

	RelocationDistance int64                              // see DefaultRelocationDistance
	Pressure           func(context.Context) log.Pressure // on the fullest disk of the cluster

	PauseCleaner func() (resume func(), ok bool) // see Cleaner.Pause
	IsUploading  func(record.Partition) bool     // to the tier

	Logger *slog.Logger
}

// A Compactor is the goroutine of a node that rewrites stored records. It leaves only the newest value of each key in
// compacted topics, and moves live records out of segments that are mostly dead, so that their space becomes free. It does so
// for the shards that its node leads; the result is replicated.
type Compactor struct {
	config CompactorConfig
	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup

	partitions, removed, read, written, gatheredRuns, gatheredBytes atomic.Int64 // see CompactionStats

	compacting atomic.Pointer[record.Partition] // see IsCompacting

	// The fields below belong to the goroutine.
	round          round // the present or last one
	examined       map[record.Partition]examined
	futureRuns     map[record.Partition]futureRun
	nextRelocation time.Time           // when segments are looked for next
	relocatedIn    int64               // the segment that was active when they were last looked for
	rechecks       map[int64]recheck   // by segment
	unfinished     int64               // the segment in which the last round ended
	lastCopy       map[int64]time.Time // by segment: when this node moved records there, within copiesPause
	pressure       log.Pressure        // as the nodes last reported it
	unchecked      int64               // bytes that were moved since a move last updated pressure
	deleted        int                 // View.DeletedPartitions in the last round of relocation
	events         eventSummaries
	gathering      gathering
	ingest         IngestMeter
	unconfirmed    bool      // the controller did not respond in this round
	rate           float64   // bytes a second
	throttledUntil time.Time // the rate allows no more work before
}

// CompactionStats count since the start.
type CompactionStats struct {
	Partitions     int64 // passes over a partition
	RemovedRecords int64
	ReadBytes      int64
	WrittenBytes   int64 // also of records that were moved out of a segment or gathered
	GatheredRuns   int64
	GatheredBytes  int64
}

// Stats returns the counts. Any goroutine may call it.
func (c *Compactor) Stats() CompactionStats {
	return CompactionStats{
		Partitions: c.partitions.Load(), RemovedRecords: c.removed.Load(), ReadBytes: c.read.Load(), WrittenBytes: c.written.Load(),
		GatheredRuns: c.gatheredRuns.Load(), GatheredBytes: c.gatheredBytes.Load(),
	}
}

// IsCompacting reports whether a pass over a partition is under way. Any goroutine may call it.
func (c *Compactor) IsCompacting(partition record.Partition) bool {
	current := c.compacting.Load()
	return current != nil && *current == partition
}

const (
	// minPause is the shortest pause for a rate limit: timers are not exact.
	minPause = 2 * time.Millisecond
	// maxPause is how soon another rate takes effect.
	maxPause = time.Second
	// minRest is the shortest time between two rounds. It lets retention return to the partitions
	// that it has skipped.
	minRest = 2 * retryDelay
	// restPerPlanning lengthens that time on nodes with much compacted data, so that they spend at
	// most a tenth of their time on finding out what is due.
	restPerPlanning = 9
)

// examined says up to where compaction last considered a partition.
type examined struct {
	end   record.Offset
	until time.Time // with the same end, no compaction is due before
	// active is the log segment that was being written if some records were too new, and otherwise
	// 0. They may be due as soon as it is sealed.
	active int64
}

// holds reports whether a partition cannot have become due since it was examined.
func (e examined) holds(end record.Offset, now time.Time, active int64) bool {
	return e.end == end && now.Before(e.until) && (e.active == 0 || e.active == active)
}

// A round is a turn of compaction over all partitions. Its outcome determines when the next one starts.
type round struct {
	active   int64         // the log segment that was being written at its start
	planning time.Duration // spent on finding out what is due
	partial  bool          // a partition had too many keys for one pass or more times to lower, or a full disk has more to free
	failed   bool
}

// NewCompactor returns a compactor that does nothing before Start.
func NewCompactor(config CompactorConfig) *Compactor {
	c := &Compactor{config: config, examined: map[record.Partition]examined{}, rechecks: map[int64]recheck{}, lastCopy: map[int64]time.Time{}}
	c.futureRuns = map[record.Partition]futureRun{}
	c.gathering = gathering{cursors: map[record.Partition]*gatherCursor{}, earnedAt: time.Now()}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Start begins to work, until Close.
func (c *Compactor) Start() {
	c.done.Go(c.run) // ends at Close
}

// Close ends the goroutine after the entry that it is writing.
func (c *Compactor) Close() {
	c.cancel()
	c.done.Wait()
}

func (c *Compactor) run() {
	c.ingestRate() // the first measurement starts here
	c.round, c.nextRelocation = round{active: c.config.Log.Active()}, time.Now().Add(c.config.Interval)
	for c.awaitRound() == nil {
		c.compactTopics()
		c.lowerTimes()
		if now := time.Now(); !now.Before(c.nextRelocation) || c.isRelocationUrgent() {
			c.relocateSegments()
			c.nextRelocation = now.Add(relocationInterval)
		}
		c.gather()
	}
}

// awaitRound waits until a segment has been sealed since the last round began, which is what makes
// records eligible under load. Records that become eligible with age are found after Interval.
func (c *Compactor) awaitRound() error {
	latest := time.Now().Add(c.config.Interval)
	for rest := max(minRest, restPerPlanning*c.round.planning); ; rest = minRest {
		if err := c.wait(min(rest, time.Until(latest))); err != nil {
			return err
		}
		hasWork := c.round.partial || c.config.Log.Active() != c.round.active || c.canFreeMore() || c.gathering.hasBacklog()
		if hasWork && !c.round.failed || !time.Now().Before(latest) {
			return nil
		}
	}
}

// wait waits, or returns an error when the compactor is closed.
func (c *Compactor) wait(d time.Duration) error { return sleep.For(c.ctx, d) }

// A writer rewrites the runs of a shard that this node leads. Its rewrites are rejected once the
// leadership that generation identifies has ended.
type writer struct {
	Shard
	*Compactor
	generation uint64
}

// writers returns the shards that this node leads and that can be rewritten.
func (c *Compactor) writers() map[record.Shard]*writer {
	writers := map[record.Shard]*writer{}
	for _, s := range c.config.Shards() {
		if generation, leading := s.Generation(); leading {
			writers[s.ID()] = &writer{s, c, generation}
		}
	}
	return writers
}

// throttle waits until the optional rate limit allows more work, and then counts its bytes.
func (c *Compactor) throttle(bytes int) error {
	if now := time.Now(); c.throttledUntil.Before(now) { // idle time earns no burst
		c.throttledUntil = now
	}
	for time.Until(c.throttledUntil) >= minPause && c.rate == c.config.BytesPerSecond() {
		if err := c.wait(min(time.Until(c.throttledUntil), maxPause)); err != nil {
			return err
		}
	}
	if rate := c.config.BytesPerSecond(); rate != c.rate {
		c.rate, c.throttledUntil = rate, time.Now()
	}
	c.throttledUntil = c.throttledUntil.Add(time.Duration(float64(bytes) / c.rate * float64(time.Second)))
	return c.ctx.Err()
}

// rewrite writes one entry, provided that the topic still has the options by which it was made.
func (w *writer) rewrite(r *Rewrite, options *meta.TopicOptions) error {
	if err := w.throttle(r.Bytes()); err != nil {
		return err
	}
	if err := w.confirm(r.First.Partition, options); err != nil {
		return err
	}
	r.Generation = w.generation
	w.written.Add(int64(r.Bytes()))
	return w.Rewrite(w.ctx, r)
}

// logError logs an error, unless the node is closing, the topic was deleted, or the next pass or leader will do the work.
func (c *Compactor) logError(what string, partition record.Partition, err error) {
	if err != nil && c.ctx.Err() == nil && !isLeftToNextLeader(err) && !errors.Is(err, log.ErrNotFound) && !errors.Is(err, errOutdated) &&
		!errors.Is(err, apierr.ErrUnknownTopicOrPartition) {
		c.config.Logger.Error(what, "partition", partition, "error", err)
	}
}
