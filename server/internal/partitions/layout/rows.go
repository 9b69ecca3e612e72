package layout

import (
	"encoding/binary"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

// NoTimestamp is the maximum timestamp of a partition without records.
const NoTimestamp = int64(-1)

// A PartitionRow is what the index keeps about a partition besides its runs. It is written with the
// first record and when the log start moves, not with every entry.
type PartitionRow struct {
	Exists        bool          // the row is in the index
	Dropped       bool          // the topic was deleted, and the partition accepts nothing
	Placing       bool          // all runs so far are placed, so another one may follow
	LogStart      record.Offset // the first offset that is retained
	HighWatermark record.Offset // when the row was written
	LastIndex     record.Index  // the entry that wrote the row
	Term          record.Term   // of the last run when the row was written
	// TimestampFloor is the running maximum of timestamps at the first retained run, or the maximum
	// of all runs if none is retained.
	TimestampFloor int64

	HasGaps   bool // records of a rewritten partition were lost, and a recovery accepted that
	Rewritten bool // some runs were replaced or placed, so they may lack offsets, and be out of order in the log
	Compacted cleaner.Compacted

	Transactional bool // the partition has rows of transactions
	Truncated     bool // the partition has rows of truncated streams

	// Converted means that the topic became an event store after it was created, and that the
	// partition's conversion has begun. No record is deleted from then on.
	Converted bool
	// Indexing means that the records from NextToIndex on have no stream versions yet.
	Indexing    bool
	NextToIndex record.Offset

	// InTier means that the tier may have objects of the partition. It is set before the first upload, or
	// below feature level 10 by the first slice, and it outlasts the topic until the objects are deleted.
	InTier  bool
	ColdEnd record.Offset // after the last slice that was committed; 0 if there was none
}

// LocalStart returns the first offset that the log has to hold.
func (r *PartitionRow) LocalStart() record.Offset { return max(r.LogStart, r.ColdEnd) }

// Indexed reports whether the partition's conversion is complete.
func (r *PartitionRow) Indexed() bool { return r.Converted && !r.Indexing }

const partitionRowBytes = 41

const (
	flagDropped = 1 << iota
	flagHasGaps
	flagTransactional
	flagConverted
	flagIndexing
	flagTruncated
	flagCold
	flagPlacing
)

// Append appends the value of a kinds.RowPartition.
func (r *PartitionRow) Append(dst []byte) []byte {
	var flags byte
	if r.Dropped {
		flags |= flagDropped
	}
	if r.HasGaps {
		flags |= flagHasGaps
	}
	if r.Transactional {
		flags |= flagTransactional
	}
	if r.Converted {
		flags |= flagConverted
	}
	if r.Indexing {
		flags |= flagIndexing
	}
	if r.Truncated {
		flags |= flagTruncated
	}
	if r.InTier {
		flags |= flagCold
	}
	if r.Placing {
		flags |= flagPlacing
	}
	dst = append(dst, flags)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.LogStart))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.HighWatermark))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.LastIndex))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.Term))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.TimestampFloor))
	if r.Indexing {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(r.NextToIndex))
	}
	if r.InTier {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(r.ColdEnd))
	}
	if r.Rewritten {
		dst = appendCompactedState(dst, &r.Compacted)
	}
	return dst
}

// ParsePartitionRow decodes the value of a kinds.RowPartition.
func ParsePartitionRow(b []byte) (PartitionRow, error) {
	if len(b) < partitionRowBytes {
		return PartitionRow{}, sizeError("partition row", len(b))
	}
	r := PartitionRow{
		Exists:         true,
		Dropped:        b[0]&flagDropped != 0,
		Placing:        b[0]&flagPlacing != 0,
		HasGaps:        b[0]&flagHasGaps != 0,
		Transactional:  b[0]&flagTransactional != 0,
		Converted:      b[0]&flagConverted != 0,
		Indexing:       b[0]&flagIndexing != 0,
		Truncated:      b[0]&flagTruncated != 0,
		InTier:         b[0]&flagCold != 0,
		LogStart:       record.Offset(binary.LittleEndian.Uint64(b[1:])),
		HighWatermark:  record.Offset(binary.LittleEndian.Uint64(b[9:])),
		LastIndex:      record.Index(binary.LittleEndian.Uint64(b[17:])),
		Term:           record.Term(binary.LittleEndian.Uint64(b[25:])),
		TimestampFloor: int64(binary.LittleEndian.Uint64(b[33:])),
	}
	rest := b[partitionRowBytes:]
	if r.Indexing {
		if len(rest) < 8 {
			return PartitionRow{}, sizeError("partition row", len(b))
		}
		r.NextToIndex, rest = record.Offset(binary.LittleEndian.Uint64(rest)), rest[8:]
	}
	if r.InTier {
		if len(rest) < 8 {
			return PartitionRow{}, sizeError("partition row", len(b))
		}
		r.ColdEnd, rest = record.Offset(binary.LittleEndian.Uint64(rest)), rest[8:]
	}
	var err error
	if r.Rewritten = len(rest) > 0; r.Rewritten {
		r.Compacted, err = parseCompactedState(rest)
	}
	return r, err
}

// ReadPartitionRow returns a partition's row, or that of an empty partition if the index has none.
func ReadPartitionRow(db *index.Index, shard record.Shard, partition record.Partition) (PartitionRow, error) {
	value, ok, err := db.Get(shard, PartitionKey(partition))
	if err != nil || !ok {
		return PartitionRow{TimestampFloor: NoTimestamp}, err
	}
	return ParsePartitionRow(value)
}

// PartitionKey returns the key of a kinds.RowPartition.
func PartitionKey(partition record.Partition) []byte {
	return binary.BigEndian.AppendUint32([]byte{kinds.RowPartition}, uint32(partition))
}

// ParsePartitionKey decodes the key of a kinds.RowPartition.
func ParsePartitionKey(key []byte) (record.Partition, bool) {
	if len(key) != 5 {
		return 0, false
	}
	return record.Partition(binary.BigEndian.Uint32(key[1:])), true
}

// SegmentKey returns the key of a kinds.RowSegment.
func SegmentKey(number int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{kinds.RowSegment}, uint64(number))
}

// ParseSegmentKey decodes the key of a kinds.RowSegment.
func ParseSegmentKey(key []byte) (int64, bool) {
	if len(key) != 9 {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(key[1:])), true
}

// AppendSegmentRow appends the value of a kinds.RowSegment. Only earlier releases read the value.
func AppendSegmentRow(dst []byte, first record.Index) []byte {
	return binary.LittleEndian.AppendUint64(dst, uint64(first))
}

// SkippedKey returns the key of a kinds.RowSkipped.
func SkippedKey(i record.Index) []byte {
	return binary.BigEndian.AppendUint64([]byte{kinds.RowSkipped}, uint64(i))
}
