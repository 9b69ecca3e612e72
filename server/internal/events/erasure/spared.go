package erasure

import (
	"bytes"
	"slices"
	"sort"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

// Gathering leaves dead originals of events in nearly every segment. A search spares those that equal
// their live batches: they hold nothing that is erased, and purging them would rewrite the whole log.

// maxComparedBytes bounds the memory of a search's live runs. One run may exceed it.
const maxComparedBytes = 32 << 20

// sparedOffsets has, for each partition, a range that covers its spared batches in a segment.
type sparedOffsets map[record.Partition]offsetRange

type offsetRange struct{ from, to record.Offset }

// areUnchanged reports whether the live runs at all these offsets still exist and are no newer than
// an entry. Otherwise the spared batches may hold events that have been redacted since.
func (s sparedOffsets) areUnchanged(db *index.Index, since record.Index) bool {
	for partition, offsets := range s {
		next := offsets.from
		err := cleaner.EachRun(db, partition, offsets.from, offsets.to, func(run *index.Run) (bool, error) {
			if run.Index > since || run.First > next {
				return false, nil
			}
			next = run.Last + 1
			return true, nil
		})
		if err != nil || next < offsets.to {
			return false
		}
	}
	return true
}

// A liveRun is a copy of a run that dead batches are compared with.
type liveRun struct {
	index.Run
	batches []record.Batch
}

// spares reports whether the dead run that begins at a row of a footer may stay, and notes it if so.
// In any doubt, such as after a failed read, the run has to go.
func (s *search) spares(e log.EntryInfo, footer record.Footer, row int) bool {
	first := footer.Batch(row)
	dead := index.Run{Partition: first.Partition, First: first.BaseOffset, Index: e.Index, Position: e.Position, Start: first.Position}
	for ; row < footer.BatchCount() && footer.PartitionOf(row) == dead.Partition; row++ {
		batch := footer.Batch(row)
		dead.Last, dead.Bytes = batch.NextOffset()-1, dead.Bytes+batch.Bytes
	}
	live := s.liveBatchesFrom(dead.Partition, dead.First)
	if len(live) == 0 || e.Index > s.applied {
		return false
	}
	old := s.readBatches(&dead)
	if len(old) == 0 || len(old) > len(live) || !slices.EqualFunc(old, live[:len(old)], func(a, b record.Batch) bool { return bytes.Equal(a, b) }) {
		return false
	}
	offsets, known := s.spared[dead.Partition]
	if !known {
		offsets.from = dead.First
	}
	s.spared[dead.Partition] = offsetRange{min(offsets.from, dead.First), max(offsets.to, dead.Last+1)}
	return true
}

// liveBatchesFrom returns the batches from an offset to the end of its run, or none unless they are in the log.
func (s *search) liveBatchesFrom(partition record.Partition, offset record.Offset) []record.Batch {
	live, known := s.live[partition]
	if !known || !live.Holds(offset) {
		runs, err := s.Index.Runs(partition, offset, 1, nil)
		if err != nil || len(runs) == 0 || runs[0].IsCold() || !runs[0].Holds(offset) {
			return nil
		}
		if s.liveBytes += int(runs[0].Bytes) - int(live.Bytes); s.liveBytes > maxComparedBytes {
			clear(s.live)
			s.liveBytes = int(runs[0].Bytes)
		}
		live = liveRun{runs[0], s.readBatches(&runs[0])}
		s.live[partition] = live
	}
	return live.batches[sort.Search(len(live.batches), func(i int) bool { return live.batches[i].BaseOffset() >= offset }):]
}

// readBatches returns copies of a run's batches without their leader epochs, which a rewrite changes.
// It returns nil after an error.
func (s *search) readBatches(run *index.Run) (batches []record.Batch) {
	stored, f, err := s.log.ReadWithoutRepair(run.Index, run.Position, run.Start, run.Bytes)
	if err != nil {
		return nil
	}
	defer f.Release()
	for rest := bytes.Clone(stored); len(rest) > 0; {
		var batch record.Batch
		if batch, rest, err = record.NextBatch(rest); err != nil {
			return nil
		}
		batch.Stamp(batch.BaseOffset(), 0)
		batches = append(batches, batch)
	}
	return batches
}
