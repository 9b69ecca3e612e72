package cleaner

import (
	"errors"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// graceMs is how long retention by time leaves a record after its write, unless retention.ms is shorter.
// Without it, a record with an old timestamp would be gone before any consumer has seen it.
const graceMs = 24 * 60 * 60 * 1000

// writeTimes tells when the runs of a shard were written. It serves one pass of retention.
type writeTimes struct {
	db    *index.Index
	shard Times
	// byEntry saves reads, because the runs that expire together often share their entries.
	byEntry map[record.Index]int64
}

// stopAtRecent lowers the end of a partition's expired runs so that all of them were written by a time.
// Records are written in the order of their offsets, so an old run proves the age of all runs before it.
func (w writeTimes) stopAtRecent(partition record.Partition, start, end record.Offset, by int64) (record.Offset, error) {
	// Usually the last run is old enough, so the binary search begins there.
	for probe := end - 1; start < end; probe = start + (end-start)/2 {
		runs, err := w.db.Runs(partition, probe, 1, nil)
		if err != nil {
			return start, err
		}
		if len(runs) == 0 || runs[0].First >= end { // No records are left between the probe and the end.
			end = probe
			continue
		}
		switch at, err := w.of(&runs[0]); {
		case err != nil:
			return start, err
		case at <= by:
			start = min(runs[0].Last+1, end)
		default:
			end = min(runs[0].First, probe)
		}
	}
	return start, nil
}

func (w writeTimes) of(run *index.Run) (int64, error) {
	if at, known := w.byEntry[run.Index]; known {
		return at, nil
	}
	at, err := w.shard.StoredAt(run)
	if errors.Is(err, record.ErrCorrupt) { // The shard logs it. A damaged run must not stay forever.
		return 0, nil
	}
	if err == nil {
		w.byEntry[run.Index] = at
	}
	return at, err
}
