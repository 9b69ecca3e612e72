package layout

import (
	"encoding/binary"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// A Truncation moves the start of a stream. It shares its entry with the event that announces it.
type Truncation struct {
	Partition record.Partition
	Key       []byte
	Before    int64 // the first version that stays
	Erase     bool  // the earlier events also have to leave the disks
}

const truncationBytes = 13

// Append appends a kinds.CommandTruncate.
func (t *Truncation) Append(dst []byte) []byte {
	body := make([]byte, truncationBytes, truncationBytes+len(t.Key))
	binary.LittleEndian.PutUint32(body, uint32(t.Partition))
	binary.LittleEndian.PutUint64(body[4:], uint64(t.Before))
	if t.Erase {
		body[12] = 1
	}
	return record.AppendCommand(dst, kinds.CommandTruncate, append(body, t.Key...))
}

// ParseTruncation decodes the body of a kinds.CommandTruncate. The key refers to b.
func ParseTruncation(b []byte) (Truncation, error) {
	if len(b) < truncationBytes {
		return Truncation{}, sizeError("truncate command", len(b))
	}
	return Truncation{
		Partition: record.Partition(binary.LittleEndian.Uint32(b)),
		Before:    int64(binary.LittleEndian.Uint64(b[4:])),
		Erase:     b[12] != 0,
		Key:       b[truncationBytes:],
	}, nil
}

// A StreamStart is the sum of a stream's truncations. It is zero for a stream that has none.
type StreamStart struct {
	Start  int64 // the first version that reads return
	Erased int64 // the versions below it are erased or about to be; never above Start
}

// After returns the start after a truncation. A start never moves back.
func (s StreamStart) After(t *Truncation) StreamStart {
	s.Start = max(s.Start, t.Before)
	if t.Erase {
		s.Erased = max(s.Erased, t.Before)
	}
	return s
}

// Append appends the value of a kinds.RowStreamStart.
func (s StreamStart) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(s.Start))
	return binary.LittleEndian.AppendUint64(dst, uint64(s.Erased))
}

// StreamStartKey returns the key of a kinds.RowStreamStart.
func StreamStartKey(partition record.Partition, key []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{kinds.RowStreamStart}, uint32(partition)), key...)
}

// ReadStreamStart returns the start of a stream.
func ReadStreamStart(db *index.Index, shard record.Shard, partition record.Partition, key []byte) (StreamStart, error) {
	row := StreamStartKey(partition, key)
	b, ok, err := db.Get(shard, row)
	if err != nil || !ok {
		return StreamStart{}, err
	}
	_, _, start, err := ParseStreamStart(row, b)
	return start, err
}

// ParseStreamStart decodes a kinds.RowStreamStart. The stream's key refers to row.
func ParseStreamStart(row, value []byte) (_ record.Partition, key []byte, _ StreamStart, _ error) {
	if len(row) < 5 || len(value) != 16 {
		return 0, nil, StreamStart{}, sizeError("stream start row", len(value))
	}
	start := StreamStart{Start: int64(binary.LittleEndian.Uint64(value)), Erased: int64(binary.LittleEndian.Uint64(value[8:]))}
	return record.Partition(binary.BigEndian.Uint32(row[1:])), row[5:], start, nil
}
