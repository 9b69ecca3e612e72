package broker

import (
	"errors"
	"fmt"
	"io"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/streams"
)

// snapshotFormat begins the state of a data shard in a snapshot: what follows is index.Snapshot's.
const snapshotFormat = 1

// restoreBatch is how many entries are put into one batch of the index while restoring.
const restoreBatch = 256

// Snapshot implements replication.StateMachine. The state is the index's rows that cannot be rebuilt from retained
// entries: partitions, epochs, producers, groups, the last stamp.
func (m *shardStateMachine) Snapshot() (func(io.Writer) error, func(), error) {
	if m.failed != nil {
		return nil, nil, m.failed
	}
	db := m.shard.broker.config.Index
	view, err := db.Snapshot()
	if err != nil {
		return nil, nil, err
	}
	write := func(w io.Writer) error {
		if err := db.Flush(); err != nil {
			return fmt.Errorf("flush index: %w", err)
		}
		if _, err := w.Write([]byte{snapshotFormat}); err != nil {
			return err
		}
		return view.Export(m.shard.id, w)
	}
	release := func() {
		if err := view.Close(); err != nil {
			m.shard.broker.logger.Warn("close index snapshot", "shard", m.shard.id, "error", err)
		}
	}
	return write, release, nil
}

// Restore implements replication.StateMachine: the state is imported; runs, versions and segment sums are rebuilt from
// the retained entries. The applied index comes last: until it is there, a start restores again.
func (m *shardStateMachine) Restore(state io.Reader, at record.Index, entries func(visit func(replication.Committed) error) error) error {
	m.restoreLock <- struct{}{}
	defer func() { <-m.restoreLock }()
	db := m.shard.broker.config.Index
	var format [1]byte
	if _, err := io.ReadFull(state, format[:]); err != nil {
		return fmt.Errorf("shard %d: read snapshot: %w", m.shard.id, err)
	}
	if format[0] != snapshotFormat {
		return fmt.Errorf("shard %d: snapshot of format %d, this release reads %d", m.shard.id, format[0], snapshotFormat)
	}
	m.incomplete = true
	if _, err := db.ImportState(m.shard.id, state); err != nil {
		return fmt.Errorf("shard %d: import snapshot: %w", m.shard.id, err)
	}
	if err := m.deleteSegmentRows(); err != nil {
		return err
	}
	for _, p := range m.shard.broker.partitions.inShard(m.shard) {
		p.invalidate()
	}
	r := restorer{machine: m, partitions: map[record.Partition]*restoredPartition{}, segments: map[int64]*restoredSegment{}}
	if err := r.run(entries); err != nil {
		return fmt.Errorf("shard %d: rebuild index: %w", m.shard.id, err)
	}
	if err := m.updateIndex(func(b *index.Batch) { b.SetApplied(m.shard.id, at) }); err != nil {
		return err
	}
	for _, p := range m.shard.broker.partitions.inShard(m.shard) { // somebody may have looked at one meanwhile
		p.invalidate()
	}
	m.failed = nil
	err := m.load()
	m.incomplete = err != nil
	return err
}

// updateIndex applies one batch of changes.
func (m *shardStateMachine) updateIndex(change func(*index.Batch)) error {
	b := m.shard.broker.config.Index.NewBatch()
	defer b.Close()
	change(b)
	if err := b.Commit(); err != nil {
		return fmt.Errorf("shard %d: write index: %w", m.shard.id, err)
	}
	return nil
}

// deleteSegmentRows removes the rows about segments, which another node's snapshot has of its own log.
func (m *shardStateMachine) deleteSegmentRows() error {
	rows, scanError := m.shard.broker.config.Index.Scan(m.shard.id, []byte{kinds.RowSegment})
	err := m.updateIndex(func(b *index.Batch) {
		for key := range rows {
			b.Delete(m.shard.id, key)
		}
	})
	return errors.Join(err, scanError())
}

// A restorer rebuilds the rows that a snapshot leaves out.
type restorer struct {
	machine    *shardStateMachine
	partitions map[record.Partition]*restoredPartition
	segments   map[int64]*restoredSegment
	batch      *index.Batch
	pending    int
}

type restoredPartition struct {
	row    partitionRow  // in a partition that was rewritten, runs are missing until a later entry replaces them
	next   record.Offset // after the last run that was rebuilt; 0 before the first
	latest int64
}

type restoredSegment struct {
	since record.Index
	sums  segmentSums
}

func (r *restorer) run(entries func(visit func(replication.Committed) error) error) error {
	r.batch = r.machine.shard.broker.config.Index.NewBatch()
	defer func() { r.batch.Close() }()
	if err := entries(r.visit); err != nil {
		return err
	}
	if err := r.commit(); err != nil {
		return err
	}
	if err := r.completeRewritten(); err != nil {
		return err
	}
	if !r.machine.shard.broker.acceptsLoss {
		if err := r.checkPartitionEnds(); err != nil {
			return err
		}
	}
	var newest int64
	for number := range r.segments {
		newest = max(newest, number)
	}
	for number, s := range r.segments {
		if number == newest { // may still grow
			r.batch.Put(r.machine.shard.id, segmentKey(number), appendIndex(nil, s.since))
			continue
		}
		r.batch.PutSegment(r.machine.shard.id, number, s.sums.list())
	}
	return r.batch.Commit()
}

// checkPartitionEnds finds partitions of which the state knows more records than the entries hold: they would look
// shorter than they are.
func (r *restorer) checkPartitionEnds() error {
	id, db := r.machine.shard.id, r.machine.shard.broker.config.Index
	empty := map[record.Partition]record.Offset{} // where those begin that have no runs
	rows, scanError := db.Scan(id, []byte{kinds.RowPartition})
	for key, value := range rows {
		partition, ok := parsePartitionKey(key)
		row, err := parsePartitionRow(value)
		if err != nil {
			return fmt.Errorf("partition %d: %w", partition, err)
		}
		if !ok || row.dropped {
			continue
		}
		if row.rewritten { // completeRewritten has checked it
			continue
		}
		next := row.logStart
		if p := r.partitions[partition]; p != nil && p.next > 0 {
			next = p.next
		} else {
			empty[partition] = row.logStart
		}
		if next < row.highWatermark {
			return fmt.Errorf("partition %d: it ends at offset %d, the snapshot knows of %d: %w", partition, next, row.highWatermark, record.ErrCorrupt)
		}
	}
	if err := scanError(); err != nil {
		return err
	}
	for partition, start := range empty {
		_, newest, ok, err := db.EpochEnd(partition, ^record.Term(0))
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		first, _, _, err := db.EpochEnd(partition, newest-1)
		if err != nil {
			return err
		}
		if first >= start { // a term begins with a record
			return fmt.Errorf("partition %d: there is no record from offset %d on, term %d began at %d: %w", partition, start, newest, first, record.ErrCorrupt)
		}
	}
	return nil
}

func (r *restorer) visit(e replication.Committed) error {
	if e.Tail == nil {
		return nil
	}
	footer, err := record.ParseFooter(e.Tail)
	if err != nil {
		return fmt.Errorf("entry %d: %w", e.Index, err)
	}
	id := r.machine.shard.id
	_, skipped, err := r.machine.shard.broker.config.Index.Get(id, skippedKey(e.Index))
	if err != nil || skipped || footer.Term != e.Term {
		return err
	}
	number := log.SegmentOf(e.Position)
	segment := r.segments[number]
	if segment == nil {
		segment = &restoredSegment{since: e.Index, sums: segmentSums{}}
		r.segments[number] = segment
	}
	segment.sums.add(footer)
	if rewrite, ok := findRewrite(footer); ok {
		err = r.rewrite(&e, footer, &rewrite)
	} else {
		err = r.rows(&e, footer)
	}
	if err != nil {
		return fmt.Errorf("entry %d: %w", e.Index, err)
	}
	for command := range footer.Commands() {
		if command.Kind != kinds.CommandVersions {
			continue
		}
		if err := r.versions(command.Body); err != nil {
			return fmt.Errorf("entry %d: %w", e.Index, err)
		}
	}
	if r.pending++; r.pending < restoreBatch {
		return nil
	}
	return r.commit()
}

// commit writes what is in the batch, and begins another.
func (r *restorer) commit() error {
	r.pending = 0
	if err := r.batch.Commit(); err != nil {
		return err
	}
	r.batch.Close()
	r.batch = r.machine.shard.broker.config.Index.NewBatch()
	return nil
}

// rewrite replaces the runs that a rewrite replaced, as far as their entries are still there.
func (r *restorer) rewrite(e *replication.Committed, footer record.Footer, command *rewriteCommand) error {
	p, err := r.partition(command.partition)
	if err != nil || p.row.dropped || command.last < p.row.logStart {
		return err
	}
	run, err := command.run(e, footer)
	if err != nil {
		return err
	}
	if err := r.commit(); err != nil {
		return err
	}
	if !r.batch.ReplaceRuns(run) {
		return fmt.Errorf("partition %d: offsets %d to %d were rewritten and are stored differently: %w", run.Partition, run.First, run.Last, record.ErrCorrupt)
	}
	return r.commit()
}

// completeRewritten checks that nothing is missing of the partitions that were rewritten. Their runs were restored in another
// order than that of their offsets, so their running maximum of timestamps is made now. The same goes for the versions of moved
// events, which the index's memtable cannot look up out of order: Index.Scan writes it to Pebble.
func (r *restorer) completeRewritten() error {
	db := r.machine.shard.broker.config.Index
	rows, scanError := db.Scan(r.machine.shard.id, []byte{kinds.RowPartition})
	for key, value := range rows {
		id, ok := parsePartitionKey(key)
		row, err := parsePartitionRow(value)
		if err != nil {
			return fmt.Errorf("partition %d: %w", id, err)
		}
		if !ok || row.dropped || !row.rewritten {
			continue
		}
		if err := r.completePartition(id, &row); err != nil {
			return fmt.Errorf("partition %d: %w", id, err)
		}
	}
	return scanError()
}

func (r *restorer) completePartition(id record.Partition, row *partitionRow) error {
	var runs []index.Run
	next, latest := row.logStart, row.timestampFloor
	for {
		var err error
		if runs, err = r.machine.shard.broker.config.Index.Runs(id, next, restoreBatch, runs[:0]); err != nil {
			return err
		}
		if len(runs) == 0 {
			break
		}
		changed := false
		for i := range runs {
			if run := &runs[i]; run.First > next && !row.hasGaps && !r.machine.shard.broker.acceptsLoss || run.First < next && i > 0 {
				return fmt.Errorf("offset %d follows %d: %w", run.First, next, record.ErrCorrupt)
			}
			next = runs[i].Last + 1
			changed = changed || runs[i].MaxTimestamp < latest
			latest = max(latest, runs[i].MaxTimestamp)
			runs[i].MaxTimestamp = latest
		}
		if changed {
			r.batch.ReplaceRuns(runs...)
			if err := r.commit(); err != nil {
				return err
			}
		}
	}
	if next < row.highWatermark && !r.machine.shard.broker.acceptsLoss {
		return fmt.Errorf("it ends at offset %d, the snapshot knows of %d: %w", next, row.highWatermark, record.ErrCorrupt)
	}
	return nil
}

// rows rebuilds the runs of one entry.
func (r *restorer) rows(e *replication.Committed, footer record.Footer) error {
	count := footer.BatchCount()
	for i := 0; i < count; {
		first := footer.Batch(i)
		p, err := r.partition(first.Partition)
		if err != nil {
			return err
		}
		run := index.Run{
			Partition: first.Partition, First: first.BaseOffset, Last: first.BaseOffset - 1, Index: e.Index, Term: e.Term,
			Position: e.Position, Start: first.Position,
		}
		latest := noTimestamp
		for ; i < count; i++ {
			row := footer.Batch(i)
			if row.Partition != first.Partition {
				break
			}
			if row.BaseOffset != run.Last+1 {
				return fmt.Errorf("partition %d: batch at offset %d after %d: %w", row.Partition, row.BaseOffset, run.Last, record.ErrCorrupt)
			}
			run.Last = row.NextOffset() - 1
			run.Bytes += row.Bytes
			latest = max(latest, row.MaxTimestamp)
		}
		if p.row.dropped || run.Last < p.row.logStart {
			continue
		}
		if !p.row.rewritten && (p.next > 0 && run.First != p.next || p.next == 0 && run.First > p.row.logStart) {
			return fmt.Errorf("partition %d: offset %d follows %d, what is between is missing: %w",
				run.Partition, run.First, max(p.next, p.row.logStart), record.ErrCorrupt)
		}
		p.next, p.latest = run.Last+1, max(p.latest, latest)
		run.MaxTimestamp = p.latest
		r.batch.PutRun(r.machine.shard.id, run)
	}
	return nil
}

func (r *restorer) partition(id record.Partition) (*restoredPartition, error) {
	if p := r.partitions[id]; p != nil {
		return p, nil
	}
	p := &restoredPartition{row: partitionRow{timestampFloor: noTimestamp}, latest: noTimestamp}
	row, ok, err := r.machine.shard.broker.config.Index.Get(r.machine.shard.id, partitionKey(id))
	if err != nil {
		return nil, err
	}
	if ok {
		if p.row, err = parsePartitionRow(row); err != nil {
			return nil, err
		}
		p.latest = p.row.timestampFloor
	}
	r.partitions[id] = p
	return p, nil
}

func (r *restorer) versions(body []byte) error {
	return streams.VisitVersions(body, func(partition record.Partition, key []byte, version int64, offset record.Offset, id streams.EventID) error {
		p, err := r.partition(partition)
		if err != nil || p.row.dropped {
			return err
		}
		r.batch.PutVersion(r.machine.shard.id, index.StreamVersion{Partition: partition, Key: key, Version: version, Offset: offset, EventID: id})
		return nil
	})
}
