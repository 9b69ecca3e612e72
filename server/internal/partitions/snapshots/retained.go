package snapshots

import (
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// A Range holds the offsets from First through Last.
type Range struct{ First, Last record.Offset }

// Ranges are in ascending order, with a gap between each two.
type Ranges []Range

// Newest returns the last range. There must be one.
func (r Ranges) Newest() Range { return r[len(r)-1] }

// add merges a range into r. It searches from the end, since most ranges follow the newest one.
func (r Ranges) add(added Range) Ranges {
	from := len(r)
	for from > 0 && r[from-1].Last+1 >= added.First {
		from--
	}
	to := from
	for ; to < len(r) && r[to].First <= added.Last+1; to++ {
		added = Range{min(added.First, r[to].First), max(added.Last, r[to].Last)}
	}
	return slices.Replace(r, from, to, added)
}

// RetainedOffsets returns the offsets that the entries and the slices hold, for each partition that occurs in them.
func (s Shard) RetainedOffsets(entries Entries) (map[record.Partition]Ranges, error) {
	retained := map[record.Partition]Ranges{}
	coldEnds := map[record.Partition]record.Offset{}
	add := func(partition record.Partition, offsets Range) {
		if offsets.Last >= coldEnds[partition] { // A rebuild ignores the entries before the last slice.
			retained[partition] = retained[partition].add(offsets)
		}
	}
	err := layout.EachSlice(s.Index, s.ID, []byte{kinds.RowSlice}, func(cold *layout.Slice) error {
		add(cold.Partition, Range{cold.First, cold.Last})
		coldEnds[cold.Partition] = cold.Last + 1
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("shard %d: %w", s.ID, err)
	}
	err = s.eachApplied(entries, func(_ *replication.Committed, footer record.Footer) error {
		if r, ok := layout.FindRewrite(footer); ok {
			add(r.Partition, Range{r.First, r.Last})
			return nil
		}
		placedRuns, err := layout.FindPlacedRuns(footer)
		if err != nil {
			return err
		}
		for i := range footer.BatchCount() {
			row := footer.Batch(i)
			first, _ := placedRuns.Begin(&row)
			add(row.Partition, Range{first, row.NextOffset() - 1})
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("shard %d: %w", s.ID, err)
	}
	return retained, nil
}

// IsComplete reports whether the index knows all records in the entries. It checks the newest run
// of each partition, which is enough because runs are written in order.
func (s Shard) IsComplete(entries Entries) (bool, error) {
	retained, err := s.RetainedOffsets(entries)
	if err != nil {
		return false, err
	}
	for id, offsets := range retained {
		last := offsets.Newest().Last
		row, err := layout.ReadPartitionRow(s.Index, s.ID, id)
		if err != nil {
			return false, err
		}
		if row.Dropped || last < row.LogStart {
			continue
		}
		run, ok, err := s.Index.LastRun(id)
		if err != nil || !ok || run.Last < last {
			return false, err
		}
	}
	return true, nil
}
