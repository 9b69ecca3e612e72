package snapshots

import (
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// restoreBatch is how many entries are put into one batch of the index while restoring.
const restoreBatch = 256

// A restorer rebuilds the rows that a snapshot leaves out.
type restorer struct {
	Shard
	partitions map[record.Partition]*restoredPartition
	segments   map[int64]*restoredSegment
	batch      *index.Batch
	pending    int
}

type restoredPartition struct {
	row    layout.PartitionRow // in a partition that was rewritten, runs are missing until a later entry replaces them
	next   record.Offset       // after the last run that was rebuilt; 0 before the first
	latest int64
}

type restoredSegment struct {
	since record.Index
	sums  layout.SegmentSums
}

func (r *restorer) run(entries Entries) error {
	r.batch = r.Index.NewBatch()
	defer func() { r.batch.Close() }()
	if err := r.slices(); err != nil {
		return err
	}
	if err := r.eachApplied(entries, r.visit); err != nil {
		return err
	}
	if err := r.commit(); err != nil {
		return err
	}
	if err := r.completeRewritten(); err != nil {
		return err
	}
	if !r.AcceptLoss {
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
			r.batch.Put(r.ID, layout.SegmentKey(number), layout.AppendSegmentRow(nil, s.since))
			continue
		}
		r.batch.PutSegment(r.ID, number, s.sums.List())
	}
	return r.batch.Commit()
}

func (r *restorer) visit(e *replication.Committed, footer record.Footer) error {
	number := log.SegmentOf(e.Position)
	segment := r.segments[number]
	if segment == nil {
		segment = &restoredSegment{since: e.Index, sums: layout.SegmentSums{}}
		r.segments[number] = segment
	}
	segment.sums.Add(footer)
	var err error
	if rewrite, ok := layout.FindRewrite(footer); ok {
		err = r.rewrite(e, footer, &rewrite)
	} else {
		err = r.rows(e, footer)
	}
	if err == nil {
		err = r.events(footer)
	}
	if err == nil {
		err = r.timeBounds(e, footer)
	}
	if err != nil {
		return fmt.Errorf("entry %d: %w", e.Index, err)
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
	r.batch = r.Index.NewBatch()
	return nil
}

func (r *restorer) partition(id record.Partition) (*restoredPartition, error) {
	if p := r.partitions[id]; p != nil {
		return p, nil
	}
	row, err := layout.ReadPartitionRow(r.Index, r.ID, id)
	if err != nil {
		return nil, err
	}
	p := &restoredPartition{row: row, latest: row.TimestampFloor}
	r.partitions[id] = p
	return p, nil
}

// rows rebuilds the runs of one entry.
func (r *restorer) rows(e *replication.Committed, footer record.Footer) error {
	placedRuns, err := layout.FindPlacedRuns(footer)
	if err != nil {
		return err
	}
	count := footer.BatchCount()
	for i := 0; i < count; {
		first := footer.Batch(i)
		p, err := r.partition(first.Partition)
		if err != nil {
			return err
		}
		begin, placed := placedRuns.Begin(&first)
		run := index.Run{
			Partition: first.Partition, First: begin, Last: begin - 1, Index: e.Index, Term: e.Term,
			Position: e.Position, Start: first.Position,
		}
		latest := layout.NoTimestamp
		for ; i < count; i++ {
			row := footer.Batch(i)
			if row.Partition != first.Partition {
				break
			}
			if row.BaseOffset <= run.Last || row.BaseOffset > run.Last+1 && !placed {
				return fmt.Errorf("partition %d: batch at offset %d after %d: %w", row.Partition, row.BaseOffset, run.Last, record.ErrCorrupt)
			}
			run.Last = row.NextOffset() - 1
			run.Bytes += row.Bytes
			latest = max(latest, row.MaxTimestamp)
		}
		if p.row.Dropped || run.Last < p.row.LocalStart() {
			continue
		}
		followsGap := p.next > 0 && run.First > p.next || p.next == 0 && run.First > p.row.LogStart
		if !p.row.Rewritten && (run.First < p.next || followsGap && !r.AcceptLoss) {
			return fmt.Errorf("partition %d: offset %d follows %d, what is between is missing: %w",
				run.Partition, run.First, max(p.next, p.row.LogStart), record.ErrCorrupt)
		}
		p.next, p.latest = run.Last+1, max(p.latest, latest)
		run.MaxTimestamp = p.latest
		r.batch.PutRun(r.ID, run)
	}
	return nil
}

// rewrite replaces the runs that a rewrite replaced, as far as their entries are still there.
func (r *restorer) rewrite(e *replication.Committed, footer record.Footer, command *layout.Rewrite) error {
	p, err := r.partition(command.Partition)
	if err != nil || p.row.Dropped || command.Last < p.row.LocalStart() {
		return err
	}
	run, err := command.Run(e, footer)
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

// timeBounds lowers the times that the rebuilt runs have inherited from a removed record again.
func (r *restorer) timeBounds(e *replication.Committed, footer record.Footer) error {
	for command := range footer.Commands() {
		if command.Kind != kinds.CommandTimeBounds {
			continue
		}
		bounds, err := layout.ParseTimeBounds(command.Body)
		if err != nil {
			return err
		}
		p, err := r.partition(bounds.Partition)
		if err != nil || p.row.Dropped {
			return err
		}
		if err := r.commit(); err != nil {
			return err
		}
		if _, err := bounds.LowerRuns(r.Index, r.batch, e.Index); err != nil {
			return err
		}
		if p.next > p.row.ColdEnd { // Otherwise its time is that of the slices, which the snapshot has.
			p.latest = max(p.row.TimestampFloor, bounds.Lower(p.next-1, p.latest))
		}
		return r.commit()
	}
	return nil
}

// events rebuilds the versions and tags in a footer.
func (r *restorer) events(footer record.Footer) (err error) {
	for command := range footer.Commands() {
		if r.mayBeInGap(footer, command) {
			continue
		}
		switch command.Kind {
		case kinds.CommandVersions:
			err = r.versions(command.Body)
		case kinds.CommandTags:
			err = r.tags(command)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *restorer) versions(body []byte) error {
	return streams.VisitVersions(body, func(partition record.Partition, key []byte, version int64, offset record.Offset, id streams.EventID) error {
		p, err := r.partition(partition)
		if err != nil || p.row.Dropped {
			return err
		}
		r.batch.RestoreVersion(r.ID, index.StreamVersion{Partition: partition, Key: key, Version: version, Offset: offset, EventID: id})
		return nil
	})
}

func (r *restorer) tags(command record.Command) error {
	partition, _ := streams.PartitionOf(command) // VisitTags reports a malformed command.
	if p, err := r.partition(partition); err != nil || p.row.Dropped {
		return err
	}
	return streams.VisitTags(command.Body, r.batch.RestoreTag)
}
