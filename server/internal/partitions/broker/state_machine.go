package broker

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// A shardStateMachine is the state machine of a data shard: it turns committed entries into rows of the index, asserts
// that offsets and versions are dense, and publishes high watermarks. Replication calls its methods one at a time.
type shardStateMachine struct {
	shard          *shard
	applied        atomic.Uint64 // record.Index: what is committed to the index
	pendingApplied record.Index  // what is in the batch
	lastStamp      stampPosition
	level          atomic.Uint32 // the feature level, see features.go
	currentSegment segmentSummary
	failed         error // nothing is applied any more
	// restoreLock is a channel used as a mutex, so that synctest's clock can advance while a goroutine waits. Restore holds it
	// while the index has only a part of the state, and the cleaner while it goes by the index.
	restoreLock chan struct{}
	incomplete  bool // a restore failed halfway, and none has succeeded since; guarded by restoreLock
	// restores is odd while the index has only a part of the state, and changes with every restore.
	// It serves readers, which must not wait for restoreLock.
	restores atomic.Uint64

	// of the present Apply
	applyRound        uint64
	batch             *index.Batch
	runs              []appliedRun
	rewrites          []appliedRun
	producers         *producers.Table
	dirty             []dirtyProducer
	streamHeads       *streams.Heads
	streamStarts      map[string]layout.StreamStart // the rows in the batch, by their keys
	changedPartitions []*partitionState             // whose log start moved, or that were dropped
	transactional     []*partitionState             // whose transactions changed
	rowBuffer         []byte
	outcomes          []error
	rowPartitions     []*partitionState // of the rows of the present entry
	prefetched        int64             // keeps the compiler from removing the reads of findPartitions
}

// A dirtyProducer has changed, but its row has not. The state is nil when its partition was dropped.
type dirtyProducer struct {
	key   producers.Key
	state *producers.State
}

// A stampPosition is the stamp and term of the last entry that was applied.
type stampPosition struct {
	term       record.Term
	generation uint64
	number     uint64
}

// follows reports whether an entry with this stamp and term is the next one.
func (p stampPosition) follows(term record.Term, s layout.Stamp) bool {
	if term == p.term && s.Generation == p.generation {
		return s.Number == p.number+1
	}
	return s.Number == 1 && (term > p.term || s.Generation > p.generation)
}

// An appliedPartition is the state machine's state of a partition: what is applied
// or about to be.
type appliedPartition struct {
	loaded       bool
	endOffset    record.Offset
	term         record.Term // of the last run
	maxTimestamp int64       // running maximum of timestamps, ms
	summary      partitionSummary
	producer     producers.LastFound
	inIndex      bool // the index has a run of it

	transactions        *partitionTransactions // nil: there was none
	transactionsChanged uint64                 // the last Apply that changed them
}

type appliedRun struct {
	state *partitionState
	run   index.Run
}

func newShardStateMachine(s *shard) *shardStateMachine {
	m := &shardStateMachine{shard: s, streamHeads: streams.NewHeads(s.broker.config.Index), restoreLock: make(chan struct{}, 1)}
	m.producers = producers.NewTable(s.broker.config.Index, s.id, func(p *producers.State) bool { return p.ChangedBy == m.applyRound })
	return m
}

// load reads what the index holds of the shard, at the start and after a restore.
func (m *shardStateMachine) load() error {
	db := m.shard.broker.config.Index
	applied, err := db.Applied(m.shard.id)
	if err != nil {
		return fmt.Errorf("shard %d: read applied index: %w", m.shard.id, err)
	}
	m.applied.Store(uint64(applied))
	m.pendingApplied = applied
	m.lastStamp = stampPosition{}
	row, ok, err := db.Get(m.shard.id, []byte{kinds.RowLastStamp})
	if err != nil {
		return fmt.Errorf("shard %d: read last stamp: %w", m.shard.id, err)
	}
	if ok {
		if len(row) != 24 {
			return fmt.Errorf("shard %d: stamp row of %d bytes: %w", m.shard.id, len(row), record.ErrCorrupt)
		}
		m.lastStamp = stampPosition{
			term:       record.Term(binary.LittleEndian.Uint64(row)),
			generation: binary.LittleEndian.Uint64(row[8:]),
			number:     binary.LittleEndian.Uint64(row[16:]),
		}
	}
	if err := m.loadLevel(); err != nil {
		return err
	}
	m.producers.Clear()
	m.streamHeads.Clear()
	if err := m.loadSegment(); err != nil {
		return err
	}
	return errors.Join(m.shard.coordinator.Load(), m.shard.transactions.Load())
}

// Applied implements replication.StateMachine. Any goroutine may call it.
func (m *shardStateMachine) Applied() record.Index { return record.Index(m.applied.Load()) }

// BecomeLeader implements replication.StateMachine.
func (m *shardStateMachine) BecomeLeader(term record.Term) { m.shard.becomeLeader(term) }

// BecomeFollower implements replication.StateMachine.
func (m *shardStateMachine) BecomeFollower() { m.shard.becomeFollower() }

// Apply implements replication.StateMachine.
func (m *shardStateMachine) Apply(entries []replication.Committed) []error {
	outcomes := slices.Grow(m.outcomes[:0], len(entries))[:len(entries)]
	clear(outcomes)
	m.outcomes = outcomes
	if m.failed == nil {
		m.applyEntries(entries, outcomes)
	}
	if m.failed != nil {
		for i := range outcomes {
			outcomes[i] = m.failed
		}
	}
	return outcomes
}

// applyEntries applies entries until one fails, and commits their rows.
func (m *shardStateMachine) applyEntries(entries []replication.Committed, outcomes []error) {
	m.beginBatch()
	for i := range entries {
		outcomes[i] = m.applyEntry(&entries[i])
		if m.failed != nil {
			break
		}
		m.pendingApplied = entries[i].Index
	}
	m.commitBatch()
}

func (m *shardStateMachine) beginBatch() {
	m.applyRound++
	m.streamHeads.BeginRound(m.applyRound)
	m.batch = m.shard.broker.config.Index.NewBatch()
	m.runs, m.rewrites, m.dirty, m.changedPartitions = m.runs[:0], m.rewrites[:0], m.dirty[:0], m.changedPartitions[:0]
	m.transactional = m.transactional[:0]
	m.streamStarts = nil
}

// commitBatch commits the batch and publishes what is in it, unless the machine failed.
func (m *shardStateMachine) commitBatch() {
	if m.batch == nil { // its commit has failed
		return
	}
	defer func() {
		m.batch.Close()
		m.batch = nil // another shard may use it now
	}()
	if m.failed != nil {
		return
	}
	if err := m.writeBatch(); err != nil {
		m.fail(err)
		return
	}
	m.applied.Store(uint64(m.pendingApplied))
	m.publish()
}

// fail stops the node: to continue would make replicas differ.
func (m *shardStateMachine) fail(err error) {
	m.failed = fmt.Errorf("shard %d: %w", m.shard.id, err)
	m.shard.broker.fatal(m.failed)
}

// applyEntry puts one entry's rows into the batch.
func (m *shardStateMachine) applyEntry(e *replication.Committed) error {
	if e.Tail == nil { // Raft's own
		return nil
	}
	footer, err := record.ParseFooter(e.Tail)
	if err != nil {
		m.fail(fmt.Errorf("entry %d: %w", e.Index, err))
		return nil
	}
	if footer.Term != e.Term {
		return replication.ErrSkipped
	}
	s, err := layout.StampOf(footer)
	if err != nil {
		m.fail(fmt.Errorf("entry %d: %w", e.Index, err))
		return nil
	}
	if !m.lastStamp.follows(e.Term, s) {
		m.batch.Put(m.shard.id, layout.SkippedKey(e.Index), nil)
		return replication.ErrSkipped
	}
	if err := m.applyCommands(e, footer, s); errors.Is(err, replication.ErrSkipped) {
		return err
	} else if err != nil {
		m.fail(fmt.Errorf("entry %d: %w", e.Index, err))
	}
	return nil
}

// applyCommands applies an entry that is the next one. Removals are applied before the entry's rows. They read the index, so
// the changes of earlier entries are committed first.
func (m *shardStateMachine) applyCommands(e *replication.Committed, footer record.Footer, s layout.Stamp) error {
	if hasRemovals(footer) {
		if m.commitBatch(); m.failed != nil {
			return m.failed
		}
		m.beginBatch()
	}
	m.lastStamp = stampPosition{e.Term, s.Generation, s.Number}
	m.enterSegment(e)
	for command := range footer.Commands() {
		if command.Kind == kinds.CommandRewrite {
			return m.applyRewrite(e, footer, command.Body)
		}
		if isRemoval(command.Kind) {
			if err := m.applyRemoval(e, command); err != nil {
				return err
			}
		}
	}
	if err := m.applyRows(e, footer, s.Time); err != nil {
		return err
	}
	for command := range footer.Commands() {
		if !isRemoval(command.Kind) {
			if err := m.applyCommand(e, command, s.Time); err != nil {
				return err
			}
		}
	}
	return nil
}

// findPartitions returns the partition of each of the entry's rows. With thousands of partitions,
// their states are not in the processor's cache. Short loops over all of them let the processor
// wait for many at once, which it cannot do while it applies them one by one.
func (m *shardStateMachine) findPartitions(footer record.Footer) []*partitionState {
	found := m.rowPartitions[:0]
	for i := range footer.BatchCount() {
		found = append(found, m.shard.broker.partitions.get(footer.PartitionOf(i), m.shard))
	}
	var sum int64
	for _, p := range found {
		a := &p.applying
		sum += int64(a.endOffset) + int64(a.transactionsChanged) + a.producer.Prefetch()
	}
	m.rowPartitions, m.prefetched = found, sum
	return found
}

// applyRows adds one run for each partition of the entry.
func (m *shardStateMachine) applyRows(e *replication.Committed, footer record.Footer, now int64) error {
	placedRuns, err := layout.FindPlacedRuns(footer)
	if err != nil {
		return err
	}
	count, partitions := footer.BatchCount(), m.findPartitions(footer)
	for i := 0; i < count; {
		first := footer.Batch(i)
		begin, placed := placedRuns.Begin(&first)
		run := index.Run{
			Partition: first.Partition, First: begin, Index: e.Index, Term: e.Term,
			Position: e.Position, Start: first.Position,
		}
		p := partitions[i]
		a, err := m.loadPartition(p)
		if err != nil {
			return err
		}
		if begin > a.endOffset && m.shard.broker.acceptsLoss { // The index was rebuilt without a damaged entry.
			a.endOffset = begin
		}
		next, latest := a.endOffset, layout.NoTimestamp
		for ; i < count; i++ {
			row := footer.Batch(i)
			if row.Partition != first.Partition {
				break
			}
			if p.row.Dropped {
				continue
			}
			if begin != a.endOffset || row.BaseOffset < next || row.BaseOffset > next && !placed || row.Position != run.Start+run.Bytes {
				return fmt.Errorf("partition %d: batch at offset %d byte %d, the replica is at offset %d byte %d",
					row.Partition, row.BaseOffset, row.Position, next, run.Start+run.Bytes)
			}
			next = row.NextOffset()
			run.Bytes += row.Bytes
			latest = max(latest, row.MaxTimestamp)
			if row.ProducerID >= 0 {
				b := producers.Batch{First: row.BaseSequence, Last: producers.LastSequence(row.BaseSequence, row.LastOffsetDelta), Base: row.BaseOffset}
				if err := m.appendProducerBatch(a, producers.Key{Partition: row.Partition, ID: row.ProducerID}, row.ProducerEpoch, b, now); err != nil {
					return err
				}
			}
		}
		if p.row.Dropped {
			continue
		}
		if placed != p.row.Placing {
			m.setPlacing(p, e.Index, placed)
		}
		run.Last, run.MaxTimestamp = next-1, max(a.maxTimestamp, latest)
		m.addRun(p, run)
		m.addToSegmentSummary(p, run, latest)
	}
	return nil
}

// addRun puts a run's rows into the batch, and the run on the list for publish.
func (m *shardStateMachine) addRun(p *partitionState, run index.Run) {
	a := &p.applying
	if !p.row.Exists {
		m.putRow(p, run.Index, func(*layout.PartitionRow) {})
	}
	if run.Term != a.term {
		m.batch.PutEpoch(m.shard.id, p.id, run.Term, run.First)
	}
	a.endOffset, a.term, a.maxTimestamp = run.Last+1, run.Term, run.MaxTimestamp
	if a.inIndex {
		m.batch.AppendRun(run)
	} else {
		m.batch.PutRun(m.shard.id, run)
		a.inIndex = true
	}
	m.runs = append(m.runs, appliedRun{p, run})
}

// loadPartition makes the state machine's state of a partition from what is applied.
func (m *shardStateMachine) loadPartition(p *partitionState) (*appliedPartition, error) {
	a := &p.applying
	if a.loaded {
		return a, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.load(); err != nil && !errors.Is(err, apierr.ErrUnknownTopicOrPartition) {
		return nil, err
	}
	*a = appliedPartition{loaded: true, endOffset: p.highWatermark, term: p.row.Term, maxTimestamp: p.row.TimestampFloor}
	if n := len(p.recent); n > 0 {
		a.term, a.maxTimestamp = p.recent[n-1].Term, p.recent[n-1].MaxTimestamp
	}
	a.transactions = p.transactions
	return a, nil
}

// putRow changes a partition's row as change says and puts it into the batch.
func (m *shardStateMachine) putRow(p *partitionState, entry record.Index, change func(*layout.PartitionRow)) {
	a := &p.applying
	p.mu.Lock()
	r := &p.row
	r.Exists, r.HighWatermark, r.LastIndex, r.Term, r.TimestampFloor = true, a.endOffset, entry, a.term, a.maxTimestamp
	change(r)
	m.rowBuffer = r.Append(m.rowBuffer[:0])
	p.mu.Unlock()
	p.dropped.Store(r.Dropped)
	m.batch.Put(m.shard.id, layout.PartitionKey(p.id), m.rowBuffer)
}

// appendProducerBatch moves a producer's window. The index encodes its row when it is flushed.
func (m *shardStateMachine) appendProducerBatch(a *appliedPartition, key producers.Key, epoch int16, b producers.Batch, now int64) error {
	p, err := m.producers.Find(key, &a.producer)
	if err != nil {
		return err
	}
	p.Push(epoch, b)
	p.Time = now
	m.markProducerDirty(key, p)
	return nil
}

// markProducerDirty makes writeBatch write a producer's row, or remove it when nothing is known any more. Until then
// its state stays in memory.
func (m *shardStateMachine) markProducerDirty(key producers.Key, p *producers.State) {
	if p.ChangedBy != m.applyRound {
		p.ChangedBy = m.applyRound
		m.dirty = append(m.dirty, dirtyProducer{key, p})
	}
}

// writeBatch puts what changed once per Apply into the batch and applies it.
func (m *shardStateMachine) writeBatch() error {
	if err := m.streamHeads.Check(); err != nil && !m.shard.broker.acceptsLoss { // Lost events leave gaps in their streams.
		return fmt.Errorf("entries %d to %d: %w", m.Applied()+1, m.pendingApplied, err)
	}
	for i := range m.dirty {
		key := m.dirty[i].key
		switch p := m.dirty[i].state; {
		case p == nil:
		case p.Empty():
			m.rowBuffer = key.Append(m.rowBuffer[:0])
			m.batch.Delete(m.shard.id, m.rowBuffer)
		default:
			m.rowBuffer = key.Append(m.rowBuffer[:0])
			m.batch.PutDeferred(&p.Row, m.shard.id, m.rowBuffer, p)
		}
	}
	m.rowBuffer = binary.LittleEndian.AppendUint64(m.rowBuffer[:0], uint64(m.lastStamp.term))
	m.rowBuffer = binary.LittleEndian.AppendUint64(m.rowBuffer, m.lastStamp.generation)
	m.rowBuffer = binary.LittleEndian.AppendUint64(m.rowBuffer, m.lastStamp.number)
	m.batch.Put(m.shard.id, []byte{kinds.RowLastStamp}, m.rowBuffer)
	m.batch.SetApplied(m.shard.id, m.pendingApplied)
	if m.supports(meta.PackedVersions) {
		m.batch.PackVersions()
	}
	if err := m.batch.Commit(); err != nil {
		return fmt.Errorf("write index: %w", err)
	}
	return nil
}

// publish makes what was applied visible and wakes those who wait for it.
func (m *shardStateMachine) publish() {
	for _, p := range m.transactional { // before the records, which may not be readable yet
		p.mu.Lock()
		p.transactions = p.applying.transactions
		p.waiters.completeAll()
		p.mu.Unlock()
	}
	for i := range m.runs {
		p, run := m.runs[i].state, &m.runs[i].run
		p.mu.Lock()
		p.highWatermark = run.Last + 1
		if len(p.recent) == recentRuns {
			p.recent = p.recent[:copy(p.recent, p.recent[recentRuns/2:])]
		}
		p.recent = append(p.recent, *run)
		p.appended.Add(run)
		p.waiters.onAppend(int64(run.Bytes))
		p.mu.Unlock()
	}
	for i := range m.rewrites {
		m.rewrites[i].state.publishRewrite(m.rewrites[i].run)
	}
	for _, p := range m.changedPartitions {
		p.mu.Lock()
		keep := p.recent[:0]
		for _, run := range p.recent {
			if run.Last >= p.row.LogStart && !p.row.Dropped {
				keep = append(keep, run)
			}
		}
		p.recent = keep
		p.waiters.completeAll()
		p.mu.Unlock()
		if p.dropped.Load() {
			m.shard.broker.partitions.remove(p.id)
			m.shard.broker.cleaner.OnDrop()
		}
	}
}
