package layout

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// A Slice describes an immutable object in the tier, which holds consecutive offsets of one partition.
// In the index it takes the place of their runs, as one cold run.
type Slice struct {
	Partition    record.Partition
	First, Last  record.Offset
	Term         record.Term // of the last run
	MaxTimestamp int64       // of the last run
	// Entry is the entry that committed the slice. In a command, it is the entry that the leader had applied
	// before it read the runs.
	Entry record.Index

	Nonce      uint64 // makes the key unique
	Bytes      uint32 // of the object
	BatchBytes uint32
	Blocks     uint32
	Checksum   uint32 // of the object's directory, which has the checksums of the rest

	HasEvents   bool // The object has the versions, tags and append times that an index rebuild needs.
	EndsUndated bool // The last records have no timestamp.

	// WrittenAt is when the last record was written to the log. It is 0, and not encoded, in the slices
	// of feature levels below 10.
	WrittenAt int64
}

const writtenAtBytes = 8

// Run returns the slice's run in the index.
func (s *Slice) Run() index.Run {
	run := index.Run{
		Partition: s.Partition, First: s.First, Last: s.Last, Index: s.Entry, Term: s.Term,
		Position: index.Cold, Bytes: s.BatchBytes, MaxTimestamp: s.MaxTimestamp,
	}
	if s.EndsUndated {
		run.Position = index.ColdUndated
	}
	return run
}

// Append appends the value of a kinds.RowSlice, which is also the body of a kinds.CommandSlice.
func (s *Slice) Append(dst []byte) []byte {
	dst, _ = binary.Append(dst, binary.LittleEndian, s) // It fails only for fields without a fixed size.
	if s.WrittenAt == 0 {
		return dst[:len(dst)-writtenAtBytes]
	}
	return dst
}

// ParseSlice reverses Slice.Append.
func ParseSlice(b []byte) (s Slice, err error) {
	if len(b) == binary.Size(&s)-writtenAtBytes {
		b = append(slices.Clip(b), make([]byte, writtenAtBytes)...)
	}
	if n, err := binary.Decode(b, binary.LittleEndian, &s); err != nil || n != len(b) {
		return s, sizeError("slice", len(b))
	}
	return s, nil
}

// SlicePrefix begins the keys of a partition's kinds.RowSlice.
func SlicePrefix(partition record.Partition) []byte {
	return binary.BigEndian.AppendUint32([]byte{kinds.RowSlice}, uint32(partition))
}

// SliceKey returns the key of the kinds.RowSlice of a cold run.
func SliceKey(run *index.Run) []byte {
	return binary.BigEndian.AppendUint64(SlicePrefix(run.Partition), uint64(run.Last))
}

// SliceOf returns the row of a cold run.
func SliceOf(db *index.Index, shard record.Shard, run *index.Run) (Slice, error) {
	value, ok, err := db.Get(shard, SliceKey(run))
	if err != nil || !ok {
		return Slice{}, cmp.Or(err, fmt.Errorf("offsets %d to %d have just been removed", run.First, run.Last))
	}
	return ParseSlice(value)
}

// EachSlice visits the slices whose rows have a prefix, by partition and offset.
func EachSlice(db *index.Index, shard record.Shard, prefix []byte, visit func(*Slice) error) error {
	rows, scanError := db.Scan(shard, prefix)
	for _, value := range rows {
		s, err := ParseSlice(value)
		if err == nil {
			err = visit(&s)
		}
		if err != nil {
			return err
		}
	}
	return scanError()
}
