package cleaner

import (
	"cmp"
	"context"
	"io"
	"math"
	"slices"
	"sync"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A fakeShard stands in for the broker's shard and its state machine. Its entries and runs are in
// the real log and index; everything else is in memory.
type fakeShard struct {
	Times // The broker's tests cover future records.

	node *testNode
	id   record.Shard
	turn chan struct{} // held while an entry is on its way

	// Tests set these fields while no pass runs.
	following, restoring bool
	unapplied            bool                    // every segment has commands that are not applied
	versionBytes         int64                   // of a partition's events in each segment
	onRewrite            func(r *Rewrite) error  // replaces Rewrite
	before, after        map[string]func() error // by method; each hook runs once

	mu         sync.Mutex // guards the fields below
	term       record.Term
	apply      func(*replication.Committed, *index.Batch) error // for the entry on its way
	applied    record.Index
	segment    int64 // of the newest applied entry
	sums       map[int64][]index.SegmentPartition
	partitions map[record.Partition]*fakePartition
	calls      map[string]int // by method
	commands   []byte         // of all rewrites
	idleSince  []int64        // the arguments of ExpireProducers
}

type fakePartition struct {
	start, end         record.Offset
	open               record.Offset // the first offset of an open transaction, or 0
	unchanged          record.Offset
	appended           Appended
	aborted            []Aborted
	maxTimestamp       int64
	changedBy          record.Index
	rewritten, dropped bool
	compacted          Compacted
	storedAt           map[record.Offset]int64
}

// update calls f with a partition's state, under the lock.
func (s *fakeShard) update(id record.Partition, f func(*fakePartition)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.partition(id))
}

// state returns a copy of a partition's state.
func (s *fakeShard) state(id record.Partition) (state fakePartition) {
	s.update(id, func(p *fakePartition) { state = *p })
	return state
}

func (s *fakeShard) partition(id record.Partition) *fakePartition {
	if s.partitions[id] == nil {
		s.partitions[id] = &fakePartition{}
	}
	return s.partitions[id]
}

// hook runs a method's hook and removes it.
func (s *fakeShard) hook(hooks map[string]func() error, method string) error {
	s.mu.Lock()
	f := hooks[method]
	delete(hooks, method)
	s.mu.Unlock()
	if f == nil {
		return nil
	}
	return f()
}

// enter counts a call and runs the hook that precedes it.
func (s *fakeShard) enter(method string) error {
	s.mu.Lock()
	s.calls[method]++
	s.mu.Unlock()
	return s.hook(s.before, method)
}

// commit appends an entry with a partition's batches, and calls apply under the lock.
func (s *fakeShard) commit(id record.Partition, batches []byte, apply func(*replication.Committed, *index.Batch) error) error {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	var rows []record.BatchInfo
	for rest := batches; len(rest) > 0; {
		batch, after, err := record.NextBatch(rest)
		if err != nil {
			return err
		}
		rows = append(rows, record.BatchInfo{
			Partition: id, BaseOffset: batch.BaseOffset(), LastOffsetDelta: batch.LastOffsetDelta(), Attributes: batch.Attributes(),
			Position: uint32(len(batches) - len(rest)), Bytes: uint32(len(batch)), MaxTimestamp: batch.MaxTimestamp(),
			ProducerID: batch.ProducerID(), ProducerEpoch: batch.ProducerEpoch(), BaseSequence: batch.BaseSequence(),
		})
		rest = after
	}
	s.mu.Lock()
	term := s.term
	s.apply = apply
	s.mu.Unlock()
	f := s.node.pool.GetWithPrefix(log.HeaderBytes, len(batches)+record.FooterBytes(len(rows), 0))
	record.AppendFooter(append(f.Bytes()[:0], batches...), rows, nil, term)
	proposal, err := s.node.replication.Group(s.id).Propose(f, term)
	if err == nil {
		_, err = proposal.Wait()
	}
	return err
}

// produce stores a batch at the end of a partition, as a run of its own.
func (s *fakeShard) produce(id record.Partition, batch record.Batch) error {
	batch.Stamp(s.state(id).end, 0)
	return s.commit(id, batch, func(e *replication.Committed, b *index.Batch) error {
		p := s.partition(id)
		p.end, p.maxTimestamp = batch.LastOffset()+1, max(p.maxTimestamp, batch.MaxTimestamp())
		run := index.Run{
			Partition: id, First: batch.BaseOffset(), Last: batch.LastOffset(), Index: e.Index, Term: e.Term,
			Position: e.Position, Bytes: uint32(len(batch)), MaxTimestamp: p.maxTimestamp,
		}
		b.PutRun(s.id, run)
		p.appended.Add(&run)
		s.addToSums(b, &run)
		return nil
	})
}

func (s *fakeShard) addToSums(b *index.Batch, run *index.Run) {
	sums := s.sums[s.segment]
	i, found := slices.BinarySearchFunc(sums, run.Partition, func(sum index.SegmentPartition, id record.Partition) int {
		return cmp.Compare(sum.Partition, id)
	})
	if !found {
		sums = slices.Insert(sums, i, index.SegmentPartition{Partition: run.Partition})
	}
	sums[i].NextOffset, sums[i].Bytes = max(sums[i].NextOffset, run.Last+1), sums[i].Bytes+int64(run.Bytes)
	s.sums[s.segment] = sums
	b.PutSegment(s.id, s.segment, sums)
}

// StoredAt returns 0 unless a test has dated the run's last offset.
func (s *fakeShard) StoredAt(run *index.Run) (int64, error) {
	return s.state(run.Partition).storedAt[run.Last], nil
}

// rewrite is Rewrite without the hooks.
func (s *fakeShard) rewrite(r *Rewrite) error {
	id := r.First.Partition
	return s.commit(id, r.Batches, func(e *replication.Committed, b *index.Batch) error {
		p, run := s.partition(id), r.Last
		run.First, run.Index, run.Position, run.Start, run.Bytes = r.First.First, e.Index, e.Position, 0, uint32(len(r.Batches))
		if run.Last < p.start {
			return nil
		}
		if !b.ReplaceRuns(run) {
			return apierr.ErrNotLeader
		}
		p.rewritten, p.changedBy, p.unchanged = true, e.Index, min(p.unchanged, run.First)
		s.commands = append(s.commands, r.Commands...)
		s.addToSums(b, &run)
		return nil
	})
}

// The methods of replication.StateMachine.

func (s *fakeShard) Apply(entries []replication.Committed) []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	outcomes := make([]error, len(entries))
	for i := range entries {
		e := &entries[i]
		if s.applied, s.segment = e.Index, log.SegmentOf(e.Position); e.Tail != nil {
			b := s.node.index.NewBatch()
			outcomes[i] = cmp.Or(s.apply(e, b), b.Commit())
			b.Close()
		}
	}
	s.node.log.Shard(s.id).SetApplied(s.applied)
	return outcomes
}

func (s *fakeShard) Applied() record.Index {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.applied
}

func (s *fakeShard) Snapshot() (func(io.Writer) error, func(), error) {
	return func(io.Writer) error { return nil }, func() {}, nil
}

func (s *fakeShard) Restore(io.Reader, record.Index, func(func(replication.Committed) error) error) error {
	return nil
}

func (s *fakeShard) BecomeLeader(term record.Term) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.term = term
	s.node.leading.Done()
}

func (s *fakeShard) BecomeFollower() {}

// The methods of Shard.

func (s *fakeShard) MaxTimestamp(record.Partition) int64 { return -1 }

func (s *fakeShard) ID() record.Shard           { return s.id }
func (s *fakeShard) Generation() (uint64, bool) { return 1, !s.following }
func (s *fakeShard) ConfirmedView(context.Context) (*meta.View, error) {
	if err := s.enter("ConfirmedView"); err != nil {
		return nil, err
	}
	return s.node.confirmedView()
}

func (s *fakeShard) Offsets(id record.Partition) (start, end record.Offset, err error) {
	err = s.enter("Offsets")
	p := s.state(id)
	return p.start, p.end, cmp.Or(err, s.hook(s.after, "Offsets"))
}

func (s *fakeShard) TakeAppended(id record.Partition) (appended Appended) {
	s.update(id, func(p *fakePartition) { appended, p.appended = p.appended, Appended{} })
	return appended
}

func (s *fakeShard) LastLogStart(id record.Partition) (record.Offset, bool, record.Index, error) {
	err := s.enter("LastLogStart")
	p := s.state(id)
	return p.start, p.rewritten, p.changedBy, cmp.Or(err, s.hook(s.after, "LastLogStart"))
}

func (s *fakeShard) TakeUnchanged(id record.Partition) (below record.Offset) {
	s.update(id, func(p *fakePartition) { below, p.unchanged = p.unchanged, math.MaxInt64 })
	return below
}

func (s *fakeShard) AdvanceLogStarts(_ context.Context, starts []LogStart) error {
	if err := s.enter("AdvanceLogStarts"); err != nil {
		return err
	}
	return s.commit(0, nil, func(e *replication.Committed, b *index.Batch) error {
		for _, start := range starts {
			if p := s.partition(start.Partition); start.Offset > p.start {
				p.start, p.changedBy = start.Offset, e.Index
				b.DropRunsBefore(s.id, start.Partition, start.Offset)
			}
		}
		return nil
	})
}

func (s *fakeShard) DropPartitions(_ context.Context, isDeleted func(record.Partition) bool) error {
	var deleted []record.Partition
	s.mu.Lock()
	for id, p := range s.partitions {
		if !p.dropped && isDeleted(id) {
			deleted = append(deleted, id)
		}
	}
	s.mu.Unlock()
	if len(deleted) == 0 {
		return nil
	}
	defer s.node.cleaner.OnDrop()
	return s.commit(0, nil, func(e *replication.Committed, b *index.Batch) error {
		for _, id := range deleted {
			p := s.partition(id)
			p.start, p.changedBy, p.dropped = p.end, e.Index, true
			b.DropPartition(s.id, id)
		}
		return nil
	})
}

func (s *fakeShard) ExpireProducers(_ context.Context, since int64) error {
	s.idleSince = append(s.idleSince, since)
	return nil
}

func (s *fakeShard) TryLockState() (unlock func(), ok bool) { return func() {}, !s.restoring }

func (s *fakeShard) IsApplying(segment int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.segment == segment
}

func (s *fakeShard) HasCommandsAfter(int64, record.Index) (bool, error) { return s.unapplied, nil }

func (s *fakeShard) SummarizeSegment(segment int64) ([]index.SegmentPartition, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sums[segment]), nil
}

func (s *fakeShard) ForgetSegment(segment int64) error {
	b := s.node.index.NewBatch()
	defer b.Close()
	b.PutSegment(s.id, segment, nil)
	return b.Commit()
}

func (s *fakeShard) Rewrite(_ context.Context, r *Rewrite) error {
	if err := s.enter("Rewrite"); err != nil {
		return err
	}
	if s.onRewrite != nil {
		return s.onRewrite(r)
	}
	return cmp.Or(s.rewrite(r), s.hook(s.after, "Rewrite"))
}

func (s *fakeShard) Compacted(id record.Partition) (Compacted, error) {
	return s.state(id).compacted, nil
}

func (s *fakeShard) SetCompacted(_ context.Context, id record.Partition, c Compacted) error {
	if err := s.enter("SetCompacted"); err != nil {
		return err
	}
	return s.commit(0, nil, func(e *replication.Committed, _ *index.Batch) error {
		p := s.partition(id)
		p.compacted, p.rewritten, p.changedBy = c, true, e.Index
		p.aborted = slices.DeleteFunc(p.aborted, func(a Aborted) bool { return a.Last < c.Through })
		return nil
	})
}

func (s *fakeShard) Transactions(id record.Partition, _, _ record.Offset) (record.Offset, []Aborted, error) {
	p := s.state(id)
	return cmp.Or(p.open, p.end), slices.Clone(p.aborted), nil
}

func (s *fakeShard) ReadRun(run *index.Run) ([]byte, func(), error) {
	if err := s.enter("ReadRun"); err != nil {
		return nil, nil, err
	}
	batches, f, err := s.node.log.Shard(s.id).Read(run.Index, run.Position, run.Start, run.Bytes)
	return batches, func() { f.Release() }, err
}

// ReadEventCommands returns one byte: the run's first offset.
func (s *fakeShard) ReadEventCommands(run *index.Run) ([]byte, int, error) {
	return []byte{byte(run.First)}, 1, nil
}

func (s *fakeShard) SummarizeEvents(segment int64) (map[record.Partition]EventSummary, error) {
	if err := s.enter("SummarizeEvents"); err != nil {
		return nil, err
	}
	sums, err := s.SummarizeSegment(segment)
	summaries := map[record.Partition]EventSummary{}
	for _, sum := range sums {
		summaries[sum.Partition] = EventSummary{FooterBytes: s.versionBytes}
	}
	return summaries, err
}
