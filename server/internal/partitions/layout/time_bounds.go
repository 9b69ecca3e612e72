package layout

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

// TimeBounds lower the times that runs have inherited from a removed record. There is at least one bound.
type TimeBounds cleaner.TimeBounds

const (
	timeBoundsHeaderBytes = 12
	timeBoundBytes        = 16
)

// Append appends a kinds.CommandTimeBounds.
func (t *TimeBounds) Append(dst []byte) []byte {
	body := binary.LittleEndian.AppendUint32(nil, uint32(t.Partition))
	body = binary.LittleEndian.AppendUint64(body, uint64(t.First))
	for _, bound := range t.Bounds {
		body = binary.LittleEndian.AppendUint64(body, uint64(bound.Last))
		body = binary.LittleEndian.AppendUint64(body, uint64(bound.Time))
	}
	return record.AppendCommand(dst, kinds.CommandTimeBounds, body)
}

// ParseTimeBounds decodes the body of a kinds.CommandTimeBounds.
func ParseTimeBounds(b []byte) (TimeBounds, error) {
	if len(b) <= timeBoundsHeaderBytes || (len(b)-timeBoundsHeaderBytes)%timeBoundBytes != 0 {
		return TimeBounds{}, sizeError("time bounds command", len(b))
	}
	t := TimeBounds{Partition: record.Partition(binary.LittleEndian.Uint32(b)), First: record.Offset(binary.LittleEndian.Uint64(b[4:]))}
	for bound := range slices.Chunk(b[timeBoundsHeaderBytes:], timeBoundBytes) {
		t.Bounds = append(t.Bounds, cleaner.TimeBound{
			Last: record.Offset(binary.LittleEndian.Uint64(bound)), Time: int64(binary.LittleEndian.Uint64(bound[8:])),
		})
	}
	return t, nil
}

// Lower returns the new time of a run that ends at an offset. It is the old one outside the bounds.
func (t *TimeBounds) Lower(last record.Offset, old int64) int64 {
	i, _ := slices.BinarySearchFunc(t.Bounds, last, func(b cleaner.TimeBound, last record.Offset) int { return cmp.Compare(b.Last, last) })
	if last < t.First || i == len(t.Bounds) {
		return old
	}
	return min(old, t.Bounds[i].Time)
}

// LowerRuns gives their new times to the runs that precede the command's entry, and returns all runs within
// the bounds. It reads the index, so the batch must not have changed the partition's runs.
func (t *TimeBounds) LowerRuns(db *index.Index, batch *index.Batch, entry record.Index) (runs []index.Run, err error) {
	err = cleaner.EachRun(db, t.Partition, t.First, t.Bounds[len(t.Bounds)-1].Last+1, func(run *index.Run) (bool, error) {
		if run.Index < entry { // A rebuild restores the slices of later entries first.
			run.MaxTimestamp = t.Lower(run.Last, run.MaxTimestamp)
		}
		runs = append(runs, *run)
		return true, nil
	})
	if err == nil && len(runs) > 0 {
		batch.ReplaceRuns(runs...) // They keep their offsets, so they fit.
	}
	return runs, err
}
