package layout

import (
	"encoding/binary"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// An ErasedRecord is a record that is erased by its position, or about to be. It is a record without
// a key in an event store, or a dead letter about an erased event.
type ErasedRecord struct {
	Partition record.Partition
	Offset    record.Offset
	// Timestamp tells the record from another that has got its offset after a restore. It is 0 for a
	// record that retention had removed.
	Timestamp int64
}

// Append appends a kinds.CommandEraseRecord.
func (r ErasedRecord) Append(dst []byte) []byte {
	body := binary.LittleEndian.AppendUint32(nil, uint32(r.Partition))
	body = binary.LittleEndian.AppendUint64(body, uint64(r.Offset))
	return record.AppendCommand(dst, kinds.CommandEraseRecord, binary.LittleEndian.AppendUint64(body, uint64(r.Timestamp)))
}

// ParseEraseRecord decodes the body of a kinds.CommandEraseRecord.
func ParseEraseRecord(b []byte) (ErasedRecord, error) {
	if len(b) != 20 {
		return ErasedRecord{}, sizeError("command to erase a record", len(b))
	}
	return ErasedRecord{
		Partition: record.Partition(binary.LittleEndian.Uint32(b)),
		Offset:    record.Offset(binary.LittleEndian.Uint64(b[4:])),
		Timestamp: int64(binary.LittleEndian.Uint64(b[12:])),
	}, nil
}

// ErasedRecordsPrefix returns how the keys of a partition's kinds.RowErasedRecord begin.
func ErasedRecordsPrefix(partition record.Partition) []byte {
	return binary.BigEndian.AppendUint32([]byte{kinds.RowErasedRecord}, uint32(partition))
}

func (r ErasedRecord) row() []byte {
	return binary.BigEndian.AppendUint64(ErasedRecordsPrefix(r.Partition), uint64(r.Offset))
}

// Write puts a kinds.RowErasedRecord into a batch.
func (r ErasedRecord) Write(batch *index.Batch, shard record.Shard) {
	batch.Put(shard, r.row(), binary.LittleEndian.AppendUint64(nil, uint64(r.Timestamp)))
}

// ParseErasedRecord decodes a kinds.RowErasedRecord.
func ParseErasedRecord(key, value []byte) (ErasedRecord, error) {
	if len(key) != 13 || len(value) != 8 {
		return ErasedRecord{}, sizeError("erased record row", len(value))
	}
	return ErasedRecord{
		Partition: record.Partition(binary.BigEndian.Uint32(key[1:])),
		Offset:    record.Offset(binary.BigEndian.Uint64(key[5:])),
		Timestamp: int64(binary.LittleEndian.Uint64(value)),
	}, nil
}

// ReadErasedRecord returns the record whose erasure was requested at an offset, if there is one.
func ReadErasedRecord(db *index.Index, shard record.Shard, partition record.Partition, offset record.Offset) (r ErasedRecord, found bool, err error) {
	row := ErasedRecord{Partition: partition, Offset: offset}.row()
	value, found, err := db.Get(shard, row)
	if err == nil && found {
		r, err = ParseErasedRecord(row, value)
	}
	return r, found, err
}

// Erasure returns the record's erasure before its first step.
func (r ErasedRecord) Erasure() *Erasure {
	return &Erasure{Partition: r.Partition, OfRecord: true, Key: binary.BigEndian.AppendUint64(nil, uint64(r.Offset)), Before: 1}
}

// Offset returns the position of the record, if the erasure is of one.
func (e *Erasure) Offset() record.Offset { return record.Offset(binary.BigEndian.Uint64(e.Key)) }
