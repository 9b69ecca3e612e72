package cleaner

import (
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// EachRun calls visit for the runs of a partition from one offset to another, until it returns false.
func EachRun(db *index.Index, partition record.Partition, from, to record.Offset, visit func(*index.Run) (bool, error)) error {
	var runs []index.Run
	for limit := 1; from < to; limit = runsPerLookup { // after a compaction, the first run often covers the whole range
		var err error
		if runs, err = db.Runs(partition, from, limit, runs[:0]); err != nil || len(runs) == 0 {
			return err
		}
		for i := range runs {
			if runs[i].First >= to {
				return nil
			}
			if more, err := visit(&runs[i]); err != nil || !more {
				return err
			}
		}
		from = runs[len(runs)-1].Last + 1
	}
	return nil
}

// isIn reports whether the record at an offset is read from a segment.
func isIn(db *index.Index, segment int64, partition record.Partition, offset record.Offset) (bool, error) {
	runs, err := db.Runs(partition, offset, 1, nil)
	return len(runs) > 0 && log.SegmentOf(runs[0].Position) == segment, err
}

// MayBeJoined reports whether a run of a rewritten partition looks like a copy of several small ones.
// The index does not record that, so it is true for every gathered run and for some others.
func MayBeJoined(run *index.Run) bool {
	return run.Start == 0 && run.Bytes <= movedBytes && run.Last > run.First
}
