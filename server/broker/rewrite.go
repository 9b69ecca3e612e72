package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/cleaner"
	"github.com/stela-db/stela/server/meta"
)

// A rewrite replaces stored runs of a partition by other batches with the same offsets, of which some may be missing. The
// leader's cleaner proposes it, to compact a topic or to free a segment of the log, and it is replicated like everything
// else. So the replicas stay equal, a deleted key cannot return from one that cleaned later, and a crash, a new node or the
// loss of an index needs no rules of its own: the log alone says what is stored.
//
// Its entry holds nothing else, except for what belongs to the events of streams (moved_events.go). Those are only moved.
type rewriteCommand struct {
	partition    record.Partition
	first, last  record.Offset // of the runs that are replaced
	term         record.Term   // of the last of them
	maxTimestamp int64         // likewise
}

const rewriteBytes = 36

func (r *rewriteCommand) append(dst []byte) []byte {
	var body [rewriteBytes]byte
	binary.LittleEndian.PutUint32(body[:], uint32(r.partition))
	binary.LittleEndian.PutUint64(body[4:], uint64(r.first))
	binary.LittleEndian.PutUint64(body[12:], uint64(r.last))
	binary.LittleEndian.PutUint64(body[20:], uint64(r.term))
	binary.LittleEndian.PutUint64(body[28:], uint64(r.maxTimestamp))
	return record.AppendCommand(dst, kinds.CommandRewrite, body[:])
}

func parseRewrite(b []byte) (rewriteCommand, error) {
	if len(b) != rewriteBytes {
		return rewriteCommand{}, commandSizeError("rewrite", len(b))
	}
	return rewriteCommand{
		partition:    record.Partition(binary.LittleEndian.Uint32(b)),
		first:        record.Offset(binary.LittleEndian.Uint64(b[4:])),
		last:         record.Offset(binary.LittleEndian.Uint64(b[12:])),
		term:         record.Term(binary.LittleEndian.Uint64(b[20:])),
		maxTimestamp: int64(binary.LittleEndian.Uint64(b[28:])),
	}, nil
}

// findRewrite returns an entry's rewrite; false if its batches are new.
func findRewrite(footer record.Footer) (rewriteCommand, bool) {
	for command := range footer.Commands() {
		if command.Kind == kinds.CommandRewrite {
			r, err := parseRewrite(command.Body)
			return r, err == nil
		}
	}
	return rewriteCommand{}, false
}

// run returns the run that takes the place of the others.
func (r *rewriteCommand) run(e *replication.Committed, footer record.Footer) (index.Run, error) {
	run := index.Run{
		Partition: r.partition, First: r.first, Last: r.last, Index: e.Index, Term: r.term, Position: e.Position, MaxTimestamp: r.maxTimestamp,
	}
	next := r.first
	for i := range footer.BatchCount() {
		row := footer.Batch(i)
		if row.Partition != r.partition || row.BaseOffset < next || row.NextOffset() > r.last+1 || row.Position != run.Bytes {
			return index.Run{}, fmt.Errorf("rewritten batch of partition %d at offset %d, wanted partition %d from %d to %d: %w",
				row.Partition, row.BaseOffset, r.partition, next, r.last, record.ErrCorrupt)
		}
		next = row.NextOffset()
		run.Bytes += row.Bytes
	}
	return run, nil
}

// applyRewrite replaces the runs. When they have changed since the leader read them, all replicas skip the entry.
func (m *shardStateMachine) applyRewrite(e *replication.Committed, footer record.Footer, body []byte) error {
	r, err := parseRewrite(body)
	if err != nil {
		return err
	}
	p := m.shard.broker.partitions.get(r.partition, m.shard)
	a, err := m.loadPartition(p)
	if err != nil {
		return err
	}
	run, err := r.run(e, footer)
	if err != nil {
		return err
	}
	m.shard.broker.rewrittenBytes.Add(int64(run.Bytes) + int64(len(e.Tail)))
	if p.row.dropped || r.last < p.row.logStart {
		return nil
	}
	if r.last >= a.endOffset || !m.batch.ReplaceRuns(run) {
		m.batch.Put(m.shard.id, skippedKey(e.Index), nil)
		return replication.ErrSkipped
	}
	floor := p.row.timestampFloor
	m.putRow(p, e.Index, func(row *partitionRow) { row.timestampFloor, row.rewritten = floor, true })
	m.addToSegmentSummary(p, run, r.maxTimestamp)
	m.rewrites = append(m.rewrites, appliedRun{p, run})
	return nil
}

// publishRewrite puts a rewritten run in the place of the recent ones that it replaces.
func (p *partitionState) publishRewrite(run index.Run) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var recent []index.Run
	for _, r := range p.recent {
		if r.First > run.Last {
			recent = append(recent, r)
		}
	}
	if len(recent) == 0 || recent[0].First == run.Last+1 {
		recent = append([]index.Run{run}, recent...)
	}
	p.recent = append(p.recent[:0], recent[max(0, len(recent)-recentRuns):]...)
}

// applyCompacted notes how far a partition is compacted.
func (m *shardStateMachine) applyCompacted(e *replication.Committed, body []byte) error {
	if len(body) < 4 {
		return commandSizeError("compacted", len(body))
	}
	compacted, err := parseCompacted(body[4:])
	if err != nil {
		return err
	}
	p := m.shard.broker.partitions.get(record.Partition(binary.LittleEndian.Uint32(body)), m.shard)
	if _, err := m.loadPartition(p); err != nil || p.row.dropped {
		return err
	}
	floor := p.row.timestampFloor
	m.putRow(p, e.Index, func(row *partitionRow) {
		row.timestampFloor, row.rewritten, row.compacted = floor, true, compacted
	})
	m.forgetAborted(p, compacted.Through) // their records are gone; the next pass removes their markers
	return nil
}

// appendCompacted encodes how far a partition is compacted: through u64, then for each mark of tombstones the offset u64 and the
// time u64.
func appendCompacted(dst []byte, c *cleaner.Compacted) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(c.Through))
	for _, mark := range c.Tombstones {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(mark.Before))
		dst = binary.LittleEndian.AppendUint64(dst, uint64(mark.At))
	}
	return dst
}

func parseCompacted(b []byte) (cleaner.Compacted, error) {
	if len(b) < 8 || len(b)%16 != 8 {
		return cleaner.Compacted{}, fmt.Errorf("compacted state of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	c := cleaner.Compacted{Through: record.Offset(binary.LittleEndian.Uint64(b))}
	for b = b[8:]; len(b) > 0; b = b[16:] {
		c.Tombstones = append(c.Tombstones, cleaner.TombstoneMark{
			Before: record.Offset(binary.LittleEndian.Uint64(b)), At: int64(binary.LittleEndian.Uint64(b[8:])),
		})
	}
	return c, nil
}

// Compacted implements cleaner.Shard.
func (s *shard) Compacted(partition record.Partition) (cleaner.Compacted, error) {
	p := s.broker.partitions.get(partition, s)
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.load()
	return p.row.compacted, err
}

// Transactions implements cleaner.Shard.
func (s *shard) Transactions(partition record.Partition, from, to record.Offset) (record.Offset, []cleaner.Aborted, error) {
	p := s.broker.partitions.get(partition, s)
	p.mu.Lock()
	err := p.load()
	stable, transactions := p.stableOffset(), p.transactions
	p.mu.Unlock()
	if err != nil {
		return 0, nil, err
	}
	found, err := s.broker.abortedBetween(p, transactions, from, to)
	aborted := make([]cleaner.Aborted, len(found))
	for i, t := range found {
		aborted[i] = cleaner.Aborted{ProducerID: t.ProducerID, First: t.First, Last: t.Last}
	}
	return stable, aborted, err
}

// SetCompacted implements cleaner.Shard.
func (s *shard) SetCompacted(ctx context.Context, partition record.Partition, c cleaner.Compacted) error {
	bounded, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	body := appendCompacted(binary.LittleEndian.AppendUint32(nil, uint32(partition)), &c)
	return s.proposeAndWait(bounded, record.AppendCommand(nil, kinds.CommandCompacted, body))
}

// CanRewrite implements cleaner.Shard.
func (s *shard) CanRewrite() bool { return s.supports(meta.RewrittenRuns) }

// errOutsideRuns refuses a rewrite that would stop every replica. The cleaner can make one when an earlier rewrite, which had timed
// out, joins runs while it reads them; its next pass sees the new runs.
var errOutsideRuns = errors.New("rewritten batches are out of order or outside the runs that they replace")

// checkBatches makes the check of run before the entry is proposed.
func (r *rewriteCommand) checkBatches(batches []byte) error {
	for next := r.first; len(batches) > 0; {
		batch, rest, err := record.NextBatch(batches)
		if err != nil {
			return err
		}
		if batch.BaseOffset() < next || batch.LastOffset() > r.last {
			return fmt.Errorf("batch at offset %d, wanted %d to %d: %w", batch.BaseOffset(), next, r.last, errOutsideRuns)
		}
		next, batches = batch.LastOffset()+1, rest
	}
	return nil
}

// Rewrite implements cleaner.Shard.
func (s *shard) Rewrite(ctx context.Context, r *cleaner.Rewrite) error {
	command := rewriteCommand{
		partition: r.First.Partition, first: r.First.First, last: r.Last.Last, term: r.Last.Term, maxTimestamp: r.Last.MaxTimestamp,
	}
	if err := command.checkBatches(r.Batches); err != nil {
		return err
	}
	f := s.broker.config.Pool.Get(len(r.Batches))
	copy(f.Bytes(), r.Batches)
	outcome := make(chan error, 1)
	s.enqueue([]sequencerItem{{
		state: s.broker.partitions.get(command.partition, s), rewrite: true, generation: r.Generation, frame: f,
		commands: append(command.append(nil), r.Commands...), onCommit: func(err error) { outcome <- err }, bytes: int64(r.Bytes()),
	}})
	bounded, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	select {
	case err := <-outcome:
		return err
	case <-bounded.Done():
		return errors.Join(ErrTimedOut, bounded.Err())
	}
}

// ReadRun implements cleaner.Shard.
func (s *shard) ReadRun(run *index.Run) (batches []byte, release func(), err error) {
	b, f, err := s.broker.config.Log.Shard(s.id).ReadUncached(run.Index, run.Position, run.Start, run.Bytes)
	if b, f, err = s.logReadError(run, b, f, err); err != nil {
		return nil, nil, err
	}
	return b, func() { f.Release() }, nil
}
