package snapshots

import (
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// checkPartitionEnds fails if the snapshot knows about records beyond those in the entries. The
// partition would otherwise look shorter than it is, and offsets would be assigned twice.
func (r *restorer) checkPartitionEnds() error {
	id, db := r.ID, r.Index
	empty := map[record.Partition]record.Offset{} // the log start of each partition without runs
	rows, scanError := db.Scan(id, []byte{kinds.RowPartition})
	for key, value := range rows {
		partition, ok := layout.ParsePartitionKey(key)
		row, err := layout.ParsePartitionRow(value)
		if err != nil {
			return fmt.Errorf("partition %d: %w", partition, err)
		}
		if !ok || row.Dropped {
			continue
		}
		if row.Rewritten { // completeRewritten has checked it
			continue
		}
		next := row.LogStart
		if p := r.partitions[partition]; p != nil && p.next > 0 {
			next = p.next
		} else {
			empty[partition] = row.LogStart
		}
		if next < row.HighWatermark {
			return fmt.Errorf("partition %d: it ends at offset %d, the snapshot knows of %d: %w", partition, next, row.HighWatermark, record.ErrCorrupt)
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

// completeRewritten checks that the rewritten partitions lack no records. Their runs were not
// restored in the order of offsets, so it also computes their running maximum of timestamps. The
// versions of moved events were restored out of order too, and the index's memtable cannot look
// those up; the call of Index.Scan flushes it to Pebble.
func (r *restorer) completeRewritten() error {
	db := r.Index
	rows, scanError := db.Scan(r.ID, []byte{kinds.RowPartition})
	for key, value := range rows {
		id, ok := layout.ParsePartitionKey(key)
		row, err := layout.ParsePartitionRow(value)
		if err != nil {
			return fmt.Errorf("partition %d: %w", id, err)
		}
		if !ok || row.Dropped || !row.Rewritten {
			continue
		}
		if err := r.completePartition(id, &row); err != nil {
			return fmt.Errorf("partition %d: %w", id, err)
		}
	}
	return scanError()
}

func (r *restorer) completePartition(id record.Partition, row *layout.PartitionRow) error {
	var runs []index.Run
	next, latest := row.LogStart, row.TimestampFloor
	for {
		var err error
		if runs, err = r.Index.Runs(id, next, restoreBatch, runs[:0]); err != nil {
			return err
		}
		if len(runs) == 0 {
			break
		}
		changed := false
		for i := range runs {
			if run := &runs[i]; run.First > next && !row.HasGaps && !r.AcceptLoss || run.First < next && i > 0 {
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
	if next < row.HighWatermark && !r.AcceptLoss {
		return fmt.Errorf("it ends at offset %d, the snapshot knows of %d: %w", next, row.HighWatermark, record.ErrCorrupt)
	}
	return nil
}
