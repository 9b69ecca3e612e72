package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/clock"
	"github.com/stela-db/stela/server/internal/cluster/controller"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/disk/diskspace"
	"github.com/stela-db/stela/server/internal/events/conversion"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/replicas"
	"github.com/stela-db/stela/server/tier"
)

// Config is what a broker works with. Nothing of it is closed by the broker.
type Config struct {
	Node        int32
	Replication *replication.Node // made, not started
	Log         *log.Log
	Index       *index.Index
	Pool        *frame.Pool
	Limits      Settings
	Listeners   []meta.Listener // as clients may reach this node
	HTTPAddress string
	Logger      *slog.Logger
	Clock       func() time.Time // this node's time of day, which may be wrong; default time.Now
	Fatal       func(error)      // the node cannot continue; called from any goroutine
}

// A Broker is one node's part of the cluster.
type Broker struct {
	config        Config
	logger        *slog.Logger
	decompressor  decompressor
	splitRuns     splitRuns
	forwarding    sync.Map // see forwardingSlots
	partitions    partitionTable
	controller    *controller.Controller
	cleaner       *cleaner.Cleaner
	acceptsLoss   bool        // Recover restores what is there, and finds out what is missing
	salvages      bool        // Recover has yet to drop the slices that the tier has lost.
	serving       bool        // Start was called, and not Recover or Replay
	started       atomic.Bool // Start has returned
	cleans        atomic.Bool // set by startCleaning, which holds mu
	tier          *tier.Tier
	compactor     *cleaner.Compactor
	scrubber      *cleaner.Scrubber
	clock         *clock.Clock
	streams       *eventstore.Store
	converter     *conversion.Converter
	repartitioner *repartitioner
	replicas      *replicas.Tracker
	diskSpace     *diskspace.Monitor
	unenforced    unenforcedTopics
	itemPool      sync.Pool     // of *[]sequencerItem, for Produce
	changes       chan struct{} // see Changes

	rewrittenBytes atomic.Int64 // of the rewrites that were applied since the start
	placedRecords  atomic.Int64 // see ClosedTopicCounts
	earlyBatches   atomic.Int64
	fetchPlans     sync.Pool           // of *fetchPlan
	ingest         cleaner.IngestMeter // for pacing fetches

	rackFetchedAt atomic.Int64 // when a consumer in the rack of some node last fetched here, in Unix seconds
	stopping      atomic.Bool  // ReleaseConsumers was called

	mu     sync.Mutex // guards the change of shards, and closed
	shards atomic.Pointer[[]*shard]
	closed bool
}

// New returns a broker that does not run yet.
func New(config Config) (*Broker, error) {
	config.Limits = config.Limits.withDefaults()
	b := &Broker{config: config, logger: config.Logger, changes: make(chan struct{}, 1)}
	if b.logger == nil {
		b.logger = slog.New(slog.DiscardHandler)
	}
	b.decompressor.semaphore = make(chan struct{}, 2*runtime.GOMAXPROCS(0))
	b.decompressor.largeTurn = make(chan struct{}, 1)
	b.decompressor.limit = config.Limits.MaxDecompressedBytes
	b.partitions.table = map[record.Partition]*partitionState{}
	b.shards.Store(new([]*shard))
	b.clock = clock.New(clock.Config{
		Node: config.Node, Nodes: config.Replication.Roster().Voters, Local: config.Clock, Transport: config.Replication, Logger: b.logger,
	})
	b.cleaner = b.newCleaner()
	b.compactor = cleaner.NewCompactor(b.compactorConfig())
	b.scrubber = cleaner.NewScrubber(config.Log, config.Limits.ScrubBytesPerSecond, b.logger)
	b.repartitioner = newRepartitioner(b)
	b.converter = conversion.New(b.converterConfig())
	b.controller = controller.New(controller.Config{
		Node: config.Node, Replication: config.Replication, Log: config.Log, Index: config.Index, Pool: config.Pool,
		Converter: b.converter, Clock: b.clock, Listeners: config.Listeners, HTTPAddress: config.HTTPAddress, BrokerConfigs: config.Limits.BrokerConfigs,
		AutoCreate: config.Limits.AutoCreate, Level: config.Limits.featureLevel(), OnChange: b.onMetadataChange, Fatal: b.fatal, Logger: b.logger,
		HasTier: config.Limits.Tier.Store != nil,
	})
	b.replicas = replicas.NewTracker(replicas.Config{Node: config.Node, Replication: config.Replication, Logger: b.logger})
	b.diskSpace = diskspace.New(diskspace.Config{
		Node: config.Node, Log: config.Log, Replication: config.Replication, Logger: b.logger,
	})
	b.tier = b.newTier()
	b.streams = b.newEventStore()
	rpc.Handle(config.Replication, kinds.CallReadBatch, replicaSource{b}.handleBatch)
	rpc.Handle(config.Replication, kinds.CallAppendInternal, b.appendHandler(kinds.CallAppendInternal))
	rpc.Handle(config.Replication, kinds.CallAppendRecords, b.appendHandler(kinds.CallAppendRecords))
	rpc.Handle(config.Replication, kinds.CallAppendSchemas, b.appendHandler(kinds.CallAppendSchemas))
	rpc.Handle(config.Replication, kinds.CallJoinTransaction, b.handleJoinTransaction)
	rpc.Handle(config.Replication, kinds.CallEndTransaction, b.handleEndTransaction)
	rpc.Handle(config.Replication, kinds.CallTransferLeadership, b.handleTransfer)
	rpc.Handle(config.Replication, kinds.CallReadLease, b.handleReadLease)
	rpc.Handle(config.Replication, kinds.CallErasureStatus, b.handleErasureStatus)
	rpc.Handle(config.Replication, kinds.CallEraseRecords, b.handleEraseRecords)
	erasure.HandleReports(config.Replication, b.eraser)
	if config.Replication.Roster().Listens() {
		b.config.Log.SetRepairSource(replicaSource{b})
	}
	return b, nil
}

// Start begins replication: the state machines are made as soon as the cluster is formed or joined.
func (b *Broker) Start() error {
	b.serving = true
	if err := b.config.Replication.Start(b.newStateMachine); err != nil {
		return err
	}
	if len(b.View().Restores()) > 0 {
		b.config.Replication.Discovery().NoteRestore()
	}
	if b.config.Replication.Roster().Listens() {
		b.clock.Start()
	}
	b.controller.Start()
	b.scrubber.Start()
	b.started.Store(true)
	b.startCleaning()
	return b.tier.Start()
}

// startCleaning starts everything that rewrites or removes records, as soon as the metadata is at the floor.
func (b *Broker) startCleaning() {
	if b.cleans.Load() || !b.started.Load() || !b.View().IsAtFloor() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || b.cleans.Swap(true) {
		return
	}
	b.cleaner.Start()
	b.compactor.Start()
	for _, s := range b.dataShards() {
		s.eraser.Start()
	}
}

// newStateMachine returns the state machine of a shard, never nil. A shard whose state cannot be read stops the node.
func (b *Broker) newStateMachine(id record.Shard) replication.StateMachine {
	if id == record.Metadata {
		machine, err := b.controller.StateMachine()
		if err != nil {
			b.fatal(fmt.Errorf("metadata: %w", err))
			return failedStateMachine{err}
		}
		return machine
	}
	s := newShard(b, id)
	b.mu.Lock()
	defer b.mu.Unlock()
	shards := slices.Clone(*b.shards.Load())
	for len(shards) < int(id) {
		shards = append(shards, nil)
	}
	shards[id-1] = s
	b.shards.Store(&shards)
	if b.closed {
		return s.machine
	}
	if err := s.start(); err != nil {
		b.fatal(err)
		return failedStateMachine{err}
	}
	return s.machine
}

// A failedStateMachine stands in for one whose state could not be read, until the node has stopped.
type failedStateMachine struct{ err error }

func (f failedStateMachine) Apply(entries []replication.Committed) []error {
	outcomes := make([]error, len(entries))
	for i := range outcomes {
		outcomes[i] = f.err
	}
	return outcomes
}
func (f failedStateMachine) Applied() record.Index { return 0 }
func (f failedStateMachine) Snapshot() (func(io.Writer) error, func(), error) {
	return nil, nil, f.err
}

func (f failedStateMachine) Restore(io.Reader, record.Index, func(func(replication.Committed) error) error) error {
	return f.err
}
func (f failedStateMachine) BecomeLeader(record.Term) {}
func (f failedStateMachine) BecomeFollower()          {}

// shard returns a data shard, or nil when this node has none of that number, yet.
func (b *Broker) shard(id record.Shard) *shard {
	shards := *b.shards.Load()
	if id == 0 || int(id) > len(shards) {
		return nil
	}
	return shards[id-1]
}

// dataShards returns the shards that were made.
func (b *Broker) dataShards() []*shard {
	return slices.DeleteFunc(slices.Clone(*b.shards.Load()), func(s *shard) bool { return s == nil })
}

// Close refuses what is queued, answers what is under way and stops all goroutines of the broker. The replication must be
// closed after it, since what is under way needs it.
func (b *Broker) Close() error {
	b.mu.Lock()
	closed := b.closed
	b.closed = true
	b.mu.Unlock()
	if closed {
		return nil
	}
	b.config.Replication.CancelRepairs()
	b.clock.Close()
	b.controller.Close()
	b.tier.Close()
	b.cleaner.Close()
	b.compactor.Close()
	b.scrubber.Close()
	b.converter.Close()
	b.repartitioner.close()
	b.diskSpace.Close()
	for _, s := range b.dataShards() {
		s.close()
	}
	return nil
}

// fatal reports that the node cannot continue.
func (b *Broker) fatal(err error) {
	if b.config.Fatal != nil {
		b.config.Fatal(err)
	}
	b.logger.Error("broker failed", "error", err) // last: its file may be on the disk that hangs
}

// onMetadataChange is called after each applied change of the metadata. It must not block.
func (b *Broker) onMetadataChange() {
	for _, s := range b.dataShards() {
		s.coordinator.OnMetadataChange()
		s.raiseLevel()
	}
	b.startCleaning()
	b.cleaner.OnMetadataChange()
	b.signalChange()
}

// Status returns the state of replication as of now.
func (b *Broker) Status() replicas.Status { return replicas.ReadStatus(b.Node(), b.config.Replication) }

// Replicas says which replicas follow their leaders and which cannot be reached.
type Replicas = replicas.State

// UnknownDelay is the delay of a follower that has not caught up with its present leader.
const UnknownDelay = replication.UnknownDelay

// A Follower says how far another node's replica is behind.
type Follower = replicas.FollowerStatus

// Replicas returns the state of all replicas, as of a second ago at most. It takes 0.3 s at most.
func (b *Broker) Replicas(ctx context.Context) *Replicas { return b.replicas.State(ctx) }

// Quorum returns the state of the metadata's Raft group, as its leader knows it. It is ErrNotController when that does not answer.
func (b *Broker) Quorum(ctx context.Context) (replicas.ShardStatus, error) {
	quorum, err := b.replicas.Quorum(ctx)
	if err != nil {
		return quorum, fmt.Errorf("%w: %w", apierr.ErrNotController, err)
	}
	return quorum, nil
}

// ClusterID returns the cluster's id as text; empty until the cluster is formed.
func (b *Broker) ClusterID() string {
	id, formed := b.config.Replication.Cluster()
	if !formed {
		return ""
	}
	return id
}

// Now returns the time of day by the clock that the cluster goes by.
func (b *Broker) Now() time.Time { return b.clock.Now() }

// Clock returns the clock that the cluster goes by.
func (b *Broker) Clock() *clock.Clock { return b.clock }

// ClockOffset returns by how much this node's clock is ahead of the one that the cluster goes by.
func (b *Broker) ClockOffset() time.Duration { return b.clock.Skew() }

// Node returns this node's number.
func (b *Broker) Node() int32 { return b.config.Node }

// Settings returns what the broker was configured with.
func (b *Broker) Settings() Settings { return b.config.Limits }

// DiskSize returns the size of the file system that this node's log is on, and how many of its bytes are free: -1 if it cannot tell.
func (b *Broker) DiskSize() (total, free int64) { return b.config.Log.DiskSize() }

// Controller returns the node that leads the metadata, or -1.
func (b *Broker) Controller() int32 { return b.config.Replication.Group(record.Metadata).Leader().Node }

// maxReadyLag is how many committed entries a ready node may still have to apply.
const maxReadyLag = 1000

// Ready returns nil when this node has joined, has caught up and is able to serve, else the reason.
func (b *Broker) Ready() error {
	node := b.config.Replication
	if _, formed := node.Cluster(); !formed {
		return errors.New("the cluster is not formed yet")
	}
	for id := range record.Shard(node.Shards() + 1) {
		group := node.Group(id)
		// The leader is read first. If this node wins an election in between, Ready sees the takeover.
		leader := group.Leader()
		if err := group.Ready(); err != nil {
			return fmt.Errorf("shard %d: %w", id, err)
		}
		if leader.Node < 0 {
			return fmt.Errorf("shard %d has no leader", id)
		}
		status := group.Status()
		if committed := max(status.Commit, status.LeaderCommit); status.Applied+maxReadyLag < committed {
			return fmt.Errorf("shard %d is %d entries behind", id, committed-status.Applied)
		}
	}
	if len(b.dataShards()) < max(node.Shards(), b.View().Registry().LastShard()) {
		return errors.New("the shards are being loaded")
	}
	if err := b.config.Log.CheckSpace(); err != nil {
		return fmt.Errorf("log is not writable: %w", err)
	}
	return b.controller.Ready()
}
