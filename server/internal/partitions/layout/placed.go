package layout

import (
	"encoding/binary"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
)

const placeBytes = 12

// AppendPlace appends a kinds.CommandPlace.
func AppendPlace(dst []byte, partition record.Partition, first record.Offset) []byte {
	var body [placeBytes]byte
	binary.LittleEndian.PutUint32(body[:], uint32(partition))
	binary.LittleEndian.PutUint64(body[4:], uint64(first))
	return record.AppendCommand(dst, kinds.CommandPlace, body[:])
}

// PlacedRuns has the first offset of each run of an entry whose batches are placed. Such a run also
// covers the gaps before and between its batches, so the runs of a partition always adjoin.
type PlacedRuns map[record.Partition]record.Offset

// FindPlacedRuns returns nil for an entry without placed batches.
func FindPlacedRuns(footer record.Footer) (runs PlacedRuns, err error) {
	for command := range footer.Commands() {
		if command.Kind != kinds.CommandPlace {
			continue
		}
		if len(command.Body) != placeBytes {
			return nil, sizeError("place command", len(command.Body))
		}
		if runs == nil {
			runs = PlacedRuns{}
		}
		runs[record.Partition(binary.LittleEndian.Uint32(command.Body))] = record.Offset(binary.LittleEndian.Uint64(command.Body[4:]))
	}
	return runs, nil
}

// Begin returns where a batch's run begins if it is placed, and otherwise the batch's own offset.
func (r PlacedRuns) Begin(batch *record.BatchInfo) (first record.Offset, placed bool) {
	if r != nil {
		if first, placed = r[batch.Partition]; placed {
			return first, true
		}
	}
	return batch.BaseOffset, false
}
