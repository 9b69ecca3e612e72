package broker

import (
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/coordination/coordinator"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// A shard is this node's replica of one data shard: sequencer (while leading), state machine, coordinator.
type shard struct {
	id           record.Shard
	broker       *Broker
	group        *replication.Group
	entries      *log.Shard
	coordinator  *coordinator.Coordinator
	machine      *shardStateMachine
	transactions *transaction.Coordinator
	eraser       *erasure.Eraser
	erasureRows  erasureRows   // belongs to the state machine
	eventRewrite chan struct{} // used as a mutex, see lockEvents

	mu                sync.Mutex // guards the fields up to delayedFetches
	workAvailable     sync.Cond  // the sequencer waits: items were queued, or the role changed
	spaceAvailable    sync.Cond  // producers wait: inFlightBytes fell, or the role changed
	leading           bool
	term              record.Term
	generation        uint64 // of the sequencer; see there
	generationFailed  bool   // a proposal of this generation failed: those after it will be skipped
	closed            bool
	queue             []sequencerItem
	inFlightBytes     int64 // of items that were not answered yet
	proposalsInFlight int   // proposals whose outcome is not known
	leases            readLeases
	delayedFetches    map[*delayedFetch]struct{}

	replicaWaits replicaWaits

	proposals         chan *proposal // from the sequencer to the responder, in order
	completedProposal atomic.Uint64  // the newest proposal whose outcome is known
	proposalPool      sync.Pool      // of *proposal
	running           sync.WaitGroup // all goroutines of the shard
}

// maxProposalsInFlight bounds the proposals between sequencer and responder. Unless entries are tiny, Settings.MaxInFlightBytes
// is reached first.
const maxProposalsInFlight = 1024

// A sequencerItem is one thing that a shard's sequencer orders: a batch, or commands.
type sequencerItem struct {
	// of a batch
	state    *partitionState
	batch    record.Batch
	frame    *frame.Frame
	streams  *streams.Batch // nil when no record belongs to a stream
	ordinary bool           // it was checked as a batch of a topic that is no event store
	receiver ProduceReceiver
	result   ProduceResult

	placement *record.Placement // nil unless the batch keeps its offsets
	replicas  int               // that must have it before it is answered; 0: a majority

	// of a marker, which ends a transaction
	marker *producers.Boundary

	// of commands; those of a batch have no onCommit, and are proposed only if it is accepted
	commands   []byte
	onCommit   func(error)
	generation uint64 // in which the commands were decided; 0 if they hold in any
	rewrite    bool   // the commands come with rewritten batches, in frame
	storedAt   int64  // when the rewritten batches were first written; 0 for the present
	// compose makes the commands from the sequencer's state of the partition, unless it is nil.
	compose func(*sequencePartition) []byte

	bytes int64 // counted in shard.inFlightBytes
}

// respond gives the item's outcome: err is that of its proposal.
func (it *sequencerItem) respond(err error) {
	if it.onCommit != nil {
		it.onCommit(err)
		return
	}
	switch {
	case err == nil && it.result.Err == nil:
		start, _, loadErr := it.state.offsets()
		if loadErr != nil {
			start = -1
		}
		it.result.LogStartOffset = start
	case err == nil:
		it.result.BaseOffset = -1
	case it.result.Err != nil: // refused because of batches before it, which were not stored either
		it.result = ProduceResult{Err: apierr.ErrNotLeader, BaseOffset: -1, LogStartOffset: -1, LogAppendTime: -1}
	default:
		it.result = ProduceResult{Err: err, BaseOffset: -1, LogStartOffset: -1, LogAppendTime: -1}
	}
	it.receiver.Done(it.result)
}

// reject refuses an item that was not handed to Raft.
func (it *sequencerItem) reject(err error) {
	if it.frame != nil {
		it.frame.Release()
		it.frame = nil
	}
	it.result.Err = nil
	it.respond(err)
}

func newShard(b *Broker, id record.Shard) *shard {
	s := &shard{
		id: id, broker: b, group: b.config.Replication.Group(id), entries: b.config.Log.Shard(id),
		delayedFetches: map[*delayedFetch]struct{}{}, eventRewrite: make(chan struct{}, 1),
	}
	s.proposals = make(chan *proposal, maxProposalsInFlight)
	s.replicaWaits.wake = make(chan struct{}, 1)
	s.workAvailable.L, s.spaceAvailable.L = &s.mu, &s.mu
	s.proposalPool.New = func() any { return new(proposal) }
	s.machine = newShardStateMachine(s)
	s.coordinator = coordinator.New(coordinator.Config{
		Shard: id, Index: b.config.Index, Group: s.group, Propose: s.propose, Metadata: b.controller, Clock: b.clock, BrokerConfigs: b.config.Limits.BrokerConfigs,
		CheckSpace: func() error { return b.diskSpace.Reserve(b.clock.Now(), 0) },
		Supports:   s.supports,
	})
	s.transactions = s.newTransactionCoordinator()
	s.eraser = s.newEraser()
	return s
}

// start loads what the index holds and starts the sequencer and the responder, until close. The caller
// holds the broker's mu.
func (s *shard) start() error {
	if err := s.machine.load(); err != nil {
		return err
	}
	s.running.Go(func() { // ends at close
		defer close(s.proposals)
		newSequencer(s).run()
	})
	s.running.Go(s.runResponder) // ends after the sequencer, when the last proposal is answered
	if s.broker.cleans.Load() {
		s.eraser.Start()
	}
	if s.broker.serving {
		s.broker.tier.AddShard(s)
	}
	return nil
}

// close refuses what is queued, waits for what is under way and ends the goroutines.
func (s *shard) close() {
	s.coordinator.Close()
	s.transactions.Close()
	s.mu.Lock()
	s.closed = true
	s.notifyRoleChange()
	s.mu.Unlock()
	s.eraser.Close()
	s.running.Wait()
}

func (s *shard) isLeading() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leading
}

func (s *shard) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// notifyRoleChange wakes all who wait for something that depends on leading or closed. The caller holds mu.
func (s *shard) notifyRoleChange() {
	s.workAvailable.Broadcast()
	s.spaceAvailable.Broadcast()
	s.replicaWaits.onRoleChange()
	s.leases.stopGranting()
	s.broker.signalChange()
	for w := range s.delayedFetches {
		w.complete()
	}
}

// becomeLeader is called when this node leads and everything before its term is applied.
func (s *shard) becomeLeader(term record.Term) {
	s.broker.config.Log.Shard(s.id).KeepRecent(true)
	s.broker.clock.AwaitSync() // entries are stamped with the cluster's time
	s.mu.Lock()
	s.leading, s.term, s.generationFailed = true, term, false
	s.generation++
	s.notifyRoleChange()
	s.mu.Unlock()
	s.coordinator.BecomeLeader(term)
	s.transactions.BecomeLeader()
	s.broker.cleaner.OnLeadership()
	s.eraser.Wake(0)
}

// becomeFollower is called when the leadership is over.
func (s *shard) becomeFollower() {
	s.broker.config.Log.Shard(s.id).KeepRecent(false)
	s.mu.Lock()
	s.leading = false
	s.notifyRoleChange()
	s.mu.Unlock()
	s.coordinator.BecomeFollower()
	s.transactions.BecomeFollower()
}

// enqueue hands items to the sequencer, in order, and takes them over. It blocks while too many bytes are unanswered.
func (s *shard) enqueue(items []sequencerItem) {
	var bytes int64
	for i := range items {
		bytes += items[i].bytes
	}
	limit := s.broker.config.Limits.MaxInFlightBytes
	s.mu.Lock()
	for s.inFlightBytes > limit && s.leading && !s.closed {
		s.spaceAvailable.Wait()
	}
	if !s.leading || s.closed {
		s.mu.Unlock()
		for i := range items {
			items[i].reject(apierr.ErrNotLeader)
		}
		return
	}
	s.inFlightBytes += bytes
	s.queue = append(s.queue, items...)
	s.workAvailable.Signal()
	s.mu.Unlock()
}

// propose puts commands (made with record.AppendCommand) into one entry of the shard, all or none. done is called once,
// from any goroutine, and must not block: nil when they are committed and applied here, ErrNotLeader when they never will
// be, ErrTimedOut when nobody knows. Calls of one goroutine keep their order.
func (s *shard) propose(commands []byte, done func(error)) { s.proposeIn(0, commands, done) }

// proposeIn is propose for commands that hold only in one generation of the sequencer.
func (s *shard) proposeIn(generation uint64, commands []byte, done func(error)) {
	s.mu.Lock()
	if !s.leading || s.closed {
		s.mu.Unlock()
		done(apierr.ErrNotLeader)
		return
	}
	bytes := int64(len(commands))
	s.inFlightBytes += bytes
	s.queue = append(s.queue, sequencerItem{commands: commands, onCommit: done, generation: generation, bytes: bytes})
	s.workAvailable.Signal()
	s.mu.Unlock()
}

// releaseInFlight subtracts answered items and wakes the producers that wait for room.
func (s *shard) releaseInFlight(bytes int64, proposals int) {
	s.mu.Lock()
	was := s.inFlightBytes
	s.inFlightBytes -= bytes
	s.proposalsInFlight -= proposals
	if limit := s.broker.config.Limits.MaxInFlightBytes; was > limit && s.inFlightBytes <= limit {
		s.spaceAvailable.Broadcast()
	}
	if s.proposalsInFlight == 0 && s.generationFailed {
		s.workAvailable.Signal()
	}
	s.mu.Unlock()
}
