// Package tier moves old records to a bucket or a shared directory, and reads them from there.
//
// A shard's leader uploads the oldest runs of a partition as a slice, and commits it once a majority
// of the nodes can read it. In every replica's index, one cold run then replaces those runs, so a
// reader that knows nothing of the tier fails instead of skipping records.
//
// The leader deletes an object only if no row names it or ever will, and only while no copy of the
// cluster uses the location. server/DESIGN.md gives the reasons.
//
// This package is part of Stela's implementation, and its API may change in any release.
package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

const (
	// roundInterval is the pause between two searches for due records.
	roundInterval = time.Second
	// requestTimeout bounds a small request with its retries, and the time for which a download may make no
	// progress. transferTimeout is that time for the work that no reader waits for.
	requestTimeout  = 20 * time.Second
	transferTimeout = 2 * time.Minute

	defaultSliceBytes = 8 << 20

	jobUploads = "uploads"
)

var errNoLocation = errors.New("this node has no tier; start it with the same --tier as the others")

// Settings are a node's choices. Without a Store, the node has no tier.
type Settings struct {
	Store      blob.Store
	Location   string // the name of Store
	CacheBytes int64  // default 128 MiB
	// SliceBytes is how much of a partition must be due for an upload, unless its segment.bytes is less.
	// A slice has up to twice as much. The default is 8 MiB.
	SliceBytes int64
	// CatchUpBytes is the memory for further uploads, beyond one for each shard, while the node is behind.
	CatchUpBytes int64
	// MarkInterval is how often a leader leaves its mark in the location. All nodes and all copies of
	// the cluster need the same one. The default is 30 s.
	MarkInterval time.Duration
	// Grace is how long the objects of deleted records stay, unless an erasure waits for them.
	Grace time.Duration
	// DataDir is the node's data directory, if that is on the operating system's file system.
	DataDir string
}

// A Shard is this node's replica of a data shard.
type Shard interface {
	cleaner.Shard
	// CommitIn replicates commands, unless the generation is over. When it succeeds, all earlier
	// proposals are applied here or never will be.
	CommitIn(ctx context.Context, generation uint64, commands []byte) error
	// CommitSlice replicates a slice. Replicas ignore it if its runs have changed after Slice.Entry.
	CommitSlice(ctx context.Context, generation uint64, s *layout.Slice) error
	// SetInTier replicates a change of layout.PartitionRow.InTier, if all replicas know that command.
	SetInTier(ctx context.Context, generation uint64, partition record.Partition, inTier bool) error
	// ReadInOrder is ReadRun for a caller that will read the following runs too.
	ReadInOrder(run *index.Run) (batches []byte, release func(), err error)
}

// Config is what a tier works with. The tier closes none of it.
type Config struct {
	Settings

	Node        int32
	Index       *index.Index
	Pool        *frame.Pool
	Replication *replication.Node
	View        func() *meta.View
	// Claim records the location's ID in the metadata.
	Claim    func(ctx context.Context, id string) error
	Now      func() time.Time
	Pressure func(context.Context) log.Pressure
	// Wake is called when a read of a partition that returned ErrLoading may be worth repeating.
	Wake   func(record.Partition)
	Fatal  func(error)
	Logger *slog.Logger
}

// A Tier is one node's access to the cold records.
type Tier struct {
	config  Config
	cache   cache
	buffers sync.Pool     // of *[]byte, for objects
	turn    chan struct{} // used as a mutex, see uploadInTurn
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	extraUploads *semaphore.Weighted // counts the slices in CatchUpBytes, for all shards

	uploaded, downloaded, failures atomic.Int64 // see Stats
	// emptied has a key for each deleted partition in which an erasure has found no object. The rows say so
	// only after their leader's next sweep.
	emptied sync.Map

	owner    *ownership
	settling chan struct{} // used as a mutex, see settle
	// The watcher sets these, and the other nodes ask for them; see nodeState.
	handicap      atomic.Int64
	vacant, moved atomic.Bool
	foundLocation atomic.Bool // One of the watcher's checks has succeeded.
	suspicious    atomic.Bool // A request has failed, so the watcher should check soon.

	mu       sync.Mutex // guards the fields below, and additions to running
	leaders  map[record.Shard]*leader
	uploads  map[string]*upload // by key
	problems map[string]string  // by the job that has failed
	findings blob.Findings      // see Stats
}

// New returns a tier that only reads until Start. It must be called before replication starts.
func New(config Config) *Tier {
	config.CacheBytes, config.SliceBytes = cmp.Or(config.CacheBytes, 128<<20), cmp.Or(config.SliceBytes, defaultSliceBytes)
	config.MarkInterval = cmp.Or(config.MarkInterval, 30*time.Second)
	t := &Tier{config: config, leaders: map[record.Shard]*leader{}, uploads: map[string]*upload{}, problems: map[string]string{}}
	t.cache.init(t)
	t.extraUploads = semaphore.NewWeighted(config.CatchUpBytes / (2 * max(config.SliceBytes, defaultSliceBytes)))
	t.turn, t.settling, t.owner = make(chan struct{}, 1), make(chan struct{}, 1), newOwnership(config.MarkInterval)
	t.moved.Store(config.DataDir != "" && hasMoved(config.DataDir))
	t.buffers.New = func() any { return new([]byte) }
	t.ctx, t.cancel = context.WithCancel(context.Background())
	rpc.Handle(config.Replication, kinds.CallTierProbe, t.handleProbe)
	rpc.Handle(config.Replication, kinds.CallTierSnapshot, t.handleSnapshot)
	rpc.Handle(config.Replication, kinds.CallTierEndGrace, t.handleEndGrace)
	rpc.Handle(config.Replication, kinds.CallTierState, t.handleState)
	return t
}

// Start begins to watch the location. It fails if the node needs one and has none.
func (t *Tier) Start() error {
	t.spawn(newWatcher(t).run)
	if t.config.Store != nil {
		t.spawn(t.watchHazards)
	} else if topic := tieredTopic(t.config.View()); topic != nil && t.config.View().TierID() != "" {
		return fmt.Errorf("topic %q keeps records in a tier; start this node with the cluster's --tier LOCATION", topic.Name)
	}
	return nil
}

// AddShard makes the tier upload and delete a shard's slices whenever this node leads it.
func (t *Tier) AddShard(s Shard) {
	if t.config.Store == nil {
		return
	}
	l := &leader{Tier: t, shard: s, backlogs: map[record.Partition]*backlog{}, dirty: map[record.Partition]time.Time{}}
	l.expiries, l.resting, l.erased = map[record.Partition]time.Time{}, map[record.Partition]time.Time{}, map[erasedPartition]time.Time{}
	t.mu.Lock()
	t.leaders[s.ID()] = l
	t.mu.Unlock()
	t.spawn(func() { l.repeat(jobUploads, roundInterval, l.uploadRound) })
	t.spawn(func() { l.repeat("marks", t.config.MarkInterval, l.markRound) })
	t.spawn(func() { l.repeat("deletions", t.config.MarkInterval, l.sweepRound) })
}

// spawn runs a function that ends with t.ctx, unless the tier is closed.
func (t *Tier) spawn(run func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() == nil {
		t.running.Go(run)
	}
	return t.ctx.Err() == nil
}

// Close ends all requests and empties the cache.
func (t *Tier) Close() {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.running.Wait()
	t.cache.drop(func(*piece) bool { return true })
}

// tieredTopic returns any tiered topic, or nil.
func tieredTopic(view *meta.View) *meta.Topic {
	for topic := range view.Topics() {
		if topic.Options.Tiered {
			return topic
		}
	}
	return nil
}

// A leader does a shard's work in the tier while this node leads the shard.
type leader struct {
	*Tier

	shard    Shard
	backlogs map[record.Partition]*backlog // belongs to uploadRound
	unsent   string                        // belongs to markRound: a committed mark that may not be in the location

	// These fields belong to sweepRound.
	sweptIn  uint64 // the generation of the last complete listing
	sweptAt  time.Time
	expiries map[record.Partition]time.Time // when the next grace period ends
	resting  map[record.Partition]time.Time // until when; see restIntervals

	// Tier.mu guards the fields below.
	dirty  map[record.Partition]time.Time // partitions that may have objects without a row, and until when more may appear
	erased map[erasedPartition]time.Time  // see markErased
	dueAt  time.Time                      // since when a slice is waiting for its upload; zero if none is
}

func (l *leader) job(name string) string { return fmt.Sprintf("%s of shard %d", name, l.shard.ID()) }

// repeat calls round while this node leads and the cluster has claimed its location.
func (l *leader) repeat(job string, interval time.Duration, round func(generation uint64) error) {
	job = l.job(job)
	shortest, backoff := min(interval, roundInterval), time.Duration(0)
	for pause := shortest; sleep.For(l.ctx, pause) == nil; {
		var err error
		generation, leading := l.shard.Generation()
		if pause = shortest; leading && l.config.View().TierID() != "" {
			err, pause = round(generation), interval
		}
		if errors.Is(err, errDoubted) { // The watcher reports the reason.
			err, pause = nil, shortest
		}
		if l.report(job, err); err == nil {
			backoff = 0
			continue
		}
		if !isInterruption(err) && !errors.Is(err, errShared) {
			l.suspicious.Store(true)
		}
		backoff = min(2*backoff+shortest, max(shortest, l.config.MarkInterval/3))
		pause = backoff
	}
}

func (t *Tier) leader(shard record.Shard) *leader {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.leaders[shard]
}
