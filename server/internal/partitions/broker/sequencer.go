package broker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// A sequencer decides the order of a shard's batches while its node leads. One goroutine checks each batch against what
// is applied or already proposed, gives it its offset, and packs batches into entries. While Raft takes one entry, the
// queue fills for the next: entries are as large as the load makes them, and an idle shard waits for nothing.
//
// What it knows of entries that are not applied yet holds for one generation, which ends when the leadership changes, or when
// a proposal fails: replicas skip the entries after it.
type sequencer struct {
	shard           *shard
	generation      uint64 // the present one, as shard.generation counts them; a sequencePartition of another one is stale
	term            record.Term
	stampGeneration uint64 // the present one, counted within the term, for the stamps of entries
	number          uint64 // of the last entry that was proposed, counted over all generations
	generationStart uint64 // number when the generation began: stamps count from there

	items     []sequencerItem // taken from the queue
	nextItem  int             // the first of items that is not in an entry yet
	producers *producers.Table
	streams   *streams.Sequencer
	// deferred has the sequence of each new producer whose first batch may repeat events that cannot be read yet.
	// Nothing else would keep its next batch from overtaking that one.
	deferred map[producers.Key]int32

	// of the entry that is being built
	accepted []acceptedItem // sorted in the end
	rows     []record.BatchInfo
	commands []byte
	scratch  []byte
}

// An acceptedItem has a batch's partition in its upper half and its index in sequencer.items in the
// lower one. Sorting these numbers groups batches by partition and keeps their order, without
// touching the state of thousands of partitions.
type acceptedItem uint64

func (a acceptedItem) partition() record.Partition { return record.Partition(a >> 32) }

func (a acceptedItem) index() uint32 { return uint32(a) }

// A sequencePartition is the sequencer's state of a partition.
type sequencePartition struct {
	generation uint64
	endOffset  record.Offset
	producer   producers.LastFound
	placedEnd  record.Offset // equals endOffset until the partition gets an ordinary batch
	placedIn   uint64        // the last proposal with a placed batch
	latest     int64         // the greatest timestamp that was accepted since shard.WatchTimes
}

// A proposal is one entry under way, or answers that must not overtake those before them.
type proposal struct {
	raft       *replication.Proposal // nil when nothing had to be replicated, or when Raft refused it
	err        error                 // why Raft refused it
	generation uint64
	number     uint64
	items      []sequencerItem
	bytes      int64
}

func newSequencer(s *shard) *sequencer {
	q := &sequencer{shard: s, deferred: map[producers.Key]int32{}}
	q.producers = producers.NewTable(s.broker.config.Index, s.id, func(p *producers.State) bool { return p.ChangedBy > s.completedProposal.Load() })
	q.streams = streams.NewSequencer(*s.streamsConfig(0))
	return q
}

// run orders items until the shard is closed.
func (sq *sequencer) run() {
	pacer := sq.shard.group.NewFollowerPacer()
	for sq.awaitWork() {
		p := sq.buildEntry()
		bytes := int(p.bytes)
		sq.shard.proposals <- p
		pacer.Wait(bytes)
	}
}

// awaitWork waits until there is something to order and this node leads. It returns false when the shard is closed.
func (sq *sequencer) awaitWork() bool {
	s := sq.shard
	s.mu.Lock()
	for {
		switch {
		case !s.leading || s.closed:
			if sq.rejectQueued() {
				continue
			}
			if s.closed {
				s.mu.Unlock()
				return false
			}
		case s.generationFailed:
			if s.proposalsInFlight == 0 { // every outcome is known: begin a new generation in the same term
				s.generationFailed = false
				s.generation++
				s.broker.signalChange()
				continue
			}
		case s.generation != sq.generation:
			if s.canReachFloor() { // Otherwise the items wait until raiseLevel adds one.
				sq.startGeneration()
				continue
			}
		case sq.nextItem < len(sq.items):
			s.mu.Unlock()
			return true
		case len(s.queue) > 0:
			clear(sq.items)
			sq.items, s.queue, sq.nextItem = s.queue, sq.items[:0], 0
			continue
		}
		s.workAvailable.Wait()
	}
}

// startGeneration forgets what was proposed in the last generation. The caller holds the shard's mu.
func (sq *sequencer) startGeneration() {
	s := sq.shard
	if sq.term != s.term {
		sq.stampGeneration = 0
	}
	sq.term, sq.generation = s.term, s.generation
	sq.stampGeneration++
	sq.generationStart = sq.number
	sq.producers.Clear()
	sq.streams.Clear()
	clear(sq.deferred)
	if it, ok := s.levelUpgradeItem(); ok { // It goes first, so replicas apply nothing of this generation without it.
		sq.items = slices.Insert(sq.items, sq.nextItem, it)
	}
}

// rejectQueued answers all that is queued with ErrNotLeader; it reports whether there was anything. The caller holds the
// shard's mu, which is released meanwhile.
func (sq *sequencer) rejectQueued() bool {
	s := sq.shard
	items := append(slices.Clone(sq.items[sq.nextItem:]), s.queue...)
	if len(items) == 0 {
		return false
	}
	clear(sq.items)
	clear(s.queue)
	sq.items, sq.nextItem, s.queue = sq.items[:0], 0, s.queue[:0]
	s.mu.Unlock()
	var bytes int64
	for i := range items {
		bytes += items[i].bytes
		items[i].reject(apierr.ErrNotLeader)
	}
	s.releaseInFlight(bytes, 0)
	s.mu.Lock()
	return true
}

// buildEntry makes one entry of the next items and proposes it.
func (sq *sequencer) buildEntry() *proposal {
	s := sq.shard
	p := s.proposalPool.Get().(*proposal)
	*p = proposal{items: p.items[:0], generation: sq.generation, number: sq.number}
	first := sq.nextItem
	sq.beginEntry(sq.items[first].storedAt)
	payload, rewrite := 0, sq.items[first].rewrite
	if rewrite {
		sq.addCommands(&sq.items[first]) // A rewrite has an entry of its own.
		sq.nextItem++
	} else {
		payload = sq.fillEntry()
	}
	if len(sq.accepted) > 0 || len(sq.commands) > record.CommandHeaderBytes+layout.StampBytes {
		sq.number++
		p.number = sq.number
		s.mu.Lock()
		s.proposalsInFlight++
		s.mu.Unlock()
		if rewrite {
			p.raft, p.err = sq.proposeRewrite(&sq.items[first])
		} else {
			p.raft, p.err = sq.propose(payload)
		}
		if p.err != nil {
			s.failGeneration(p.generation)
		}
	}
	for i := first; i < sq.nextItem; i++ {
		it := &sq.items[i]
		if it.frame != nil {
			it.frame.Release()
		}
		it.frame, it.batch, it.streams, it.commands = nil, nil, nil, nil
		p.bytes += it.bytes
		p.items = append(p.items, *it)
	}
	return p
}

// beginEntry begins an entry with its stamp, which has the present time if at is 0.
func (sq *sequencer) beginEntry(at int64) {
	sq.accepted, sq.commands = sq.accepted[:0], sq.commands[:0]
	now := layout.Stamp{Generation: sq.stampGeneration, Number: sq.number + 1 - sq.generationStart, Time: cmp.Or(at, sq.shard.broker.clock.Now().UnixMilli())}
	sq.scratch = now.Append(sq.scratch[:0])
	sq.commands = record.AppendCommand(sq.commands, kinds.CommandStamp, sq.scratch)
}

// fillEntry checks items and assigns offsets until the entry is full, and returns the bytes of its batches.
func (sq *sequencer) fillEntry() int {
	limit := sq.shard.broker.config.Limits.MaxEntryBytes
	payload := 0
	for ; sq.nextItem < len(sq.items); sq.nextItem++ {
		it := &sq.items[sq.nextItem]
		if it.rewrite || sq.followsPlaced(it) {
			break
		}
		more := len(it.batch) + record.RowBytes + len(it.commands)
		if it.streams != nil {
			more += it.streams.VersionBytes
		}
		size := payload + len(sq.accepted)*record.RowBytes + len(sq.commands)
		if size+more > limit && size > record.CommandHeaderBytes+layout.StampBytes {
			break
		}
		if it.onCommit != nil {
			sq.addCommands(it)
			continue
		}
		switch accepted, err := sq.check(it); {
		case err != nil:
			it.setError(err)
		case accepted:
			sq.accepted = append(sq.accepted, acceptedItem(it.state.id)<<32|acceptedItem(sq.nextItem))
			sq.commands = append(sq.commands, it.commands...)
			payload += len(it.batch)
			if it.marker == nil {
				it.state.sequencing.latest = max(it.state.sequencing.latest, it.batch.MaxTimestamp())
			}
		}
	}
	return payload
}

// setError sets why a batch is refused.
func (it *sequencerItem) setError(err error) {
	it.result = ProduceResult{Err: err, BaseOffset: -1, LogStartOffset: -1, LogAppendTime: -1}
	if it.streams != nil && errors.Is(err, apierr.ErrVersionConflict) {
		it.result.RecordErrors = []apierr.RecordError{{Index: it.streams.ConflictRecord, Message: err.Error()}}
	}
}

// check decides about a batch: accepted with a base offset, a repetition (false, nil) whose result is that of the first
// time, or an error. Only an accepted batch, or a repetition that moves its producer's sequence, changes anything.
func (sq *sequencer) check(it *sequencerItem) (bool, error) {
	p := it.state
	if err := sq.loadPartition(p); err != nil {
		return false, err
	}
	if it.marker != nil {
		return sq.checkMarker(it)
	}
	if it.placement != nil {
		return sq.checkPlaced(it)
	}
	if it.ordinary && p.converted.Load() {
		return false, errConverting
	}
	batch := it.batch
	var producer *producers.State
	begins := uint64(0) // the transaction of which this is the first batch here
	sequence := producers.Batch{First: batch.BaseSequence()}
	key := producers.Key{Partition: p.id, ID: batch.ProducerID()}
	if key.ID >= 0 {
		var err error
		if producer, err = sq.producers.Find(key, &p.sequencing.producer); err != nil {
			return false, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if producer.Empty() && sequence.First != 0 && p.shard.broker.hasLostProducer(key.ID) {
			return false, errLostSequence
		}
		if first, ok := sq.deferred[key]; ok && sequence.First > first {
			return false, fmt.Errorf("sequence %d is still to come: %w", first, apierr.ErrOutOfOrderSequence)
		} else if ok {
			delete(sq.deferred, key)
		}
		sequence.Last = producers.LastSequence(sequence.First, batch.LastOffsetDelta())
		original, repeated, err := producer.Check(batch.ProducerEpoch(), sequence.First, sequence.Last)
		if err != nil {
			return false, err
		}
		if repeated {
			it.result.BaseOffset = original
			return false, nil
		}
		if batch.IsTransactional() || producer.Transaction.Number != 0 {
			if begins, err = p.checkTransaction(batch, producer, sq.generation); err != nil {
				return false, err
			}
		}
	}
	sequence.Base = p.sequencing.endOffset
	if seen, ok := batch.Copy(); ok && it.streams == nil && sequence.Base > seen {
		return false, fmt.Errorf("the partition has records from offset %d on: %w", seen, apierr.ErrVersionConflict)
	}
	accepted, shortened := true, false
	if it.streams != nil {
		if err := sq.streams.CheckCondition(p.id, it.streams, sequence.Base); err != nil {
			return false, err
		}
		original, duplicate, err := sq.streams.Check(p.id, batch, it.streams, sq.number+1)
		if err != nil {
			if errors.Is(err, apierr.ErrStorage) && producer != nil && producer.Empty() {
				sq.deferred[key] = sequence.First
			}
			return false, err
		}
		if duplicate {
			sequence.Base, accepted = original, false
		} else if shortened, err = sq.removeStoredEvents(it); err != nil {
			it.streams.Unpin()
			return false, err
		}
		it.result.FirstVersion, it.result.Duplicate, it.result.Shortened = it.streams.FirstVersion, it.streams.Duplicate, shortened
	}
	it.result.BaseOffset = sequence.Base
	if producer != nil {
		producer.Push(batch.ProducerEpoch(), sequence)
		producer.ChangedBy = sq.number + 1
		// The client continues with the next sequence number, and so must all replicas. They apply an entry's commands after its
		// batches: once a producer has a command in an entry, its later batches there need one too, to be the newest.
		if !accepted || shortened || producer.CommandInProposal == producer.ChangedBy {
			producer.CommandInProposal = producer.ChangedBy
			sq.commands = producers.AppendSequence(sq.commands, key, batch.ProducerEpoch(), sequence)
		}
		if begins != 0 {
			producer.Transaction = producers.Transaction{Number: begins, First: sequence.Base}
			sq.commands = producers.AppendBegin(sq.commands, &producers.Boundary{Key: key, Epoch: batch.ProducerEpoch(), Number: begins, Offset: sequence.Base})
		}
	}
	if accepted {
		p.sequencing.endOffset += record.Offset(it.batch.LastOffsetDelta()) + 1
		if it.streams != nil {
			sq.commands = sq.streams.AppendVersions(sq.commands, p.id, it.streams, sequence.Base, sq.number+1)
		}
	}
	return accepted, nil
}

// removeStoredEvents removes from a batch the events that their streams have already. It reports whether there were any.
// What remains has fewer records than the producer counts, so it becomes a batch without a producer, whose sequence a
// command moves.
func (sq *sequencer) removeStoredEvents(it *sequencerItem) (bool, error) {
	builder, err := sq.streams.RemoveStored(it.batch, it.streams)
	if err != nil || builder == nil {
		return false, err
	}
	b := sq.shard.broker
	remaining, err := builder.AppendBatch(nil, &b.decompressor.codecs)
	if err != nil {
		return false, fmt.Errorf("leave out stored events: %w: %w", apierr.ErrStorage, err)
	}
	bytes := len(remaining) + it.streams.VersionBytes
	if limit := b.config.Limits.MaxBatchBytes; bytes > limit { // the producer may have compressed it better
		return false, fmt.Errorf("batch and versions of %d bytes without the stored events, limit %d: %w", bytes, limit, apierr.ErrMessageTooLarge)
	}
	if it.batch.IsLogAppendTime() {
		record.Batch(remaining).StampLogAppendTime(it.batch.MaxTimestamp())
	}
	f := b.config.Pool.Get(len(remaining))
	copy(f.Bytes(), remaining)
	it.frame.Release()
	it.frame, it.batch = f, record.Batch(f.Bytes())
	return true, nil
}

// loadPartition makes the sequencer's state of a partition from what is applied, once in each generation.
func (sq *sequencer) loadPartition(p *partitionState) error {
	if p.sequencing.generation == sq.generation && !p.dropped.Load() {
		return nil
	}
	_, next, err := p.offsets()
	if err != nil {
		return err
	}
	p.sequencing = sequencePartition{generation: sq.generation, endOffset: next}
	if p.isPlacing() {
		p.sequencing.placedEnd = next
	}
	return nil
}

// propose puts the accepted batches, those of one partition beside each other, into a frame and hands it to Raft.
func (sq *sequencer) propose(payload int) (*replication.Proposal, error) {
	slices.Sort(sq.accepted)
	f, filled := sq.entryFrame(payload + record.FooterBytes(len(sq.accepted), len(sq.commands)))
	entry := f.Bytes()[:0]
	sq.rows = sq.rows[:0]
	for _, accepted := range sq.accepted {
		it := &sq.items[accepted.index()]
		at := len(entry)
		if at < filled { // the first batch is in place
			entry = entry[:filled]
		} else {
			entry = append(entry, it.batch...)
		}
		stored := record.Batch(entry[at:])
		stored.Stamp(it.result.BaseOffset, sq.term.Epoch())
		sq.rows = append(sq.rows, batchInfo(accepted.partition(), stored, at))
	}
	entry = record.AppendFooter(entry, sq.rows, sq.commands, sq.term)
	if len(entry) != len(f.Bytes()) {
		panic(fmt.Sprintf("BUG: entry of %d bytes in a frame of %d", len(entry), len(f.Bytes())))
	}
	return sq.shard.group.Propose(f, sq.term)
}

// entryFrame returns a frame for an entry of size bytes, and how many of them it holds already. If the first batch has a frame of its own
// with enough room, the entry is built there: under load that batch is most of it.
func (sq *sequencer) entryFrame(size int) (f *frame.Frame, filled int) {
	if len(sq.accepted) > 0 {
		first := &sq.items[sq.accepted[0].index()]
		if own := first.frame; own != nil && len(own.Bytes()) == len(first.batch) && own.TryGrow(BatchRoom, size) {
			first.frame = nil // The reference passes to the entry.
			return own, len(first.batch)
		}
	}
	return sq.shard.broker.config.Pool.GetWithPrefix(BatchRoom, size), 0
}

// addCommands adds an item's commands to the entry, unless they were decided in an earlier generation.
func (sq *sequencer) addCommands(it *sequencerItem) {
	var err error
	switch {
	case it.generation != 0 && it.generation != sq.generation:
		err = apierr.ErrNotLeader // another leader may have changed what it was made from
	case it.compose == nil:
		sq.commands = append(sq.commands, it.commands...)
	default:
		if err = sq.loadPartition(it.state); err == nil {
			sq.commands = append(sq.commands, it.compose(&it.state.sequencing)...)
		}
	}
	if err != nil {
		done, cause := it.onCommit, err
		it.onCommit = func(error) { done(cause) }
	}
}

// proposeRewrite hands an entry with rewritten batches, which keep their offsets, to Raft.
func (sq *sequencer) proposeRewrite(it *sequencerItem) (*replication.Proposal, error) {
	sq.rows = sq.rows[:0]
	for rest := it.frame.Bytes(); len(rest) > 0; {
		batch, after, err := record.NextBatch(rest)
		if err != nil {
			return nil, fmt.Errorf("rewritten batch: %w", err)
		}
		batch.Stamp(batch.BaseOffset(), sq.term.Epoch())
		sq.rows = append(sq.rows, batchInfo(it.state.id, batch, len(it.frame.Bytes())-len(rest)))
		rest = after
	}
	f := sq.shard.broker.config.Pool.GetWithPrefix(log.HeaderBytes, len(it.frame.Bytes())+record.FooterBytes(len(sq.rows), len(sq.commands)))
	entry := append(f.Bytes()[:0], it.frame.Bytes()...)
	record.AppendFooter(entry, sq.rows, sq.commands, sq.term)
	return sq.shard.group.Propose(f, sq.term)
}

// batchInfo describes a batch that begins at a byte of its entry.
func batchInfo(partition record.Partition, batch record.Batch, at int) record.BatchInfo {
	info := record.BatchInfo{
		Partition:       partition,
		BaseOffset:      batch.BaseOffset(),
		LastOffsetDelta: batch.LastOffsetDelta(),
		Position:        uint32(at),
		Bytes:           uint32(len(batch)),
		ProducerID:      batch.ProducerID(),
		ProducerEpoch:   batch.ProducerEpoch(),
		Attributes:      batch.Attributes(),
		BaseSequence:    batch.BaseSequence(),
		MaxTimestamp:    batch.MaxTimestamp(),
	}
	if batch.IsControl() { // it has no sequence numbers, and its time is nobody's
		info.ProducerID, info.MaxTimestamp = record.NoProducer, layout.NoTimestamp
	}
	return info
}

// failGeneration notes that Raft refused a proposal of a generation. This node may still lead.
func (s *shard) failGeneration(generation uint64) {
	s.mu.Lock()
	if s.generation == generation {
		s.generationFailed = true
		s.workAvailable.Signal()
	}
	s.mu.Unlock()
}
