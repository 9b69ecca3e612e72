package cleaner

import (
	"errors"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// stopAtUndated lowers the end of a partition's expired runs if the last of them has no timestamp. The index
// gives such a run the time of the runs before it, but it is known to be old only if an old one follows it.
func (c *Cleaner) stopAtUndated(s Shard, partition record.Partition, start, end record.Offset) (record.Offset, error) {
	if end <= start {
		return end, nil
	}
	last, err := c.config.Index.Runs(partition, end-1, 1, nil)
	if err != nil {
		return start, err
	}
	if len(last) == 0 || last[0].First >= end {
		return end, nil
	}
	newest, ok, err := c.config.Index.RunAtTime(partition, last[0].MaxTimestamp)
	switch {
	case err != nil || !ok:
		return start, err
	case newest.First == last[0].First && newest.First > start && !newest.IsCold() && !MayBeJoined(&newest):
		// It has raised the maximum, which saves a read. A slice or a joined run may go on with much later writes.
		return end, nil
	case !endsUndated(s, &last[0]):
		return end, nil
	case endsUndated(s, &newest):
		return max(start, newest.First), nil
	}
	return min(max(start, newest.Last+1), end), nil
}

// endsUndated reports whether the last records of a run have no timestamp.
func endsUndated(s Shard, run *index.Run) (undated bool) {
	if run.Bytes == 0 || run.IsCold() {
		return run.Position == index.ColdUndated
	}
	batches, release, err := s.ReadRun(run)
	if err != nil { // The shard logs it. A damaged run must not stay forever, and others are read again in the next pass.
		return !errors.Is(err, record.ErrCorrupt)
	}
	defer release()
	for batch, rest, err := record.NextBatch(batches); err == nil; batch, rest, err = record.NextBatch(rest) {
		if !batch.IsControl() && batch.RecordCount() > 0 {
			undated = batch.MaxTimestamp() < 0
		}
	}
	return undated
}
