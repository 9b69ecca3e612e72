package layout

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// An Erasure is the unfinished erasure of a stream's oldest events, or of an ErasedRecord.
type Erasure struct {
	Partition record.Partition
	Key       []byte
	// OfRecord says that Key encodes an offset. Before then only identifies the request.
	OfRecord bool
	// From and Before bound the versions that may not be redacted yet. Before is 0 if nothing is
	// pending.
	From, Before int64
	// Redacted is the entry that reported all events as redacted, or 0.
	Redacted record.Index
}

// row returns the key of a kinds.RowErasure or kinds.RowRecordErasure.
func (e *Erasure) row() []byte {
	kind := kinds.RowErasure
	if e.OfRecord {
		kind = kinds.RowRecordErasure
	}
	return append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(e.Partition)), e.Key...)
}

// Name identifies what is erased.
func (e *Erasure) Name() string { return string(e.row()) }

// Write puts the erasure's row into a batch, or deletes it if nothing is pending.
func (e *Erasure) Write(batch *index.Batch, shard record.Shard) {
	if e.Before == 0 {
		batch.Delete(shard, e.row())
		return
	}
	value := binary.LittleEndian.AppendUint64(nil, uint64(e.From))
	value = binary.LittleEndian.AppendUint64(value, uint64(e.Before))
	batch.Put(shard, e.row(), binary.LittleEndian.AppendUint64(value, uint64(e.Redacted)))
}

// ParseErasure decodes a kinds.RowErasure or kinds.RowRecordErasure, and copies the key.
func ParseErasure(key, value []byte) (Erasure, error) {
	if len(key) < 5 || len(value) != 24 || key[0] == kinds.RowRecordErasure && len(key) != 13 {
		return Erasure{}, sizeError("erasure row", len(value))
	}
	return Erasure{
		Partition: record.Partition(binary.BigEndian.Uint32(key[1:])),
		Key:       bytes.Clone(key[5:]),
		OfRecord:  key[0] == kinds.RowRecordErasure,
		From:      int64(binary.LittleEndian.Uint64(value)),
		Before:    int64(binary.LittleEndian.Uint64(value[8:])),
		Redacted:  record.Index(binary.LittleEndian.Uint64(value[16:])),
	}, nil
}

// ReadErasure returns what is pending for the stream or the record of an erasure.
func ReadErasure(db *index.Index, shard record.Shard, of *Erasure) (Erasure, error) {
	row := of.row()
	value, ok, err := db.Get(shard, row)
	if err != nil || !ok {
		return Erasure{Partition: of.Partition, Key: bytes.Clone(of.Key), OfRecord: of.OfRecord}, err
	}
	return ParseErasure(row, value)
}

// An ErasureStep is the progress that a leader reports for an erasure.
type ErasureStep uint8

// The steps of an erasure, in order.
const (
	EventsRedacted ErasureStep = 1 + iota
	ErasureDone
)

const erasureStepBytes = 13

// AppendStep appends a kinds.CommandErasure or kinds.CommandRecordErasure.
func (e *Erasure) AppendStep(dst []byte, step ErasureStep) []byte {
	body := binary.LittleEndian.AppendUint32(nil, uint32(e.Partition))
	body = append(binary.LittleEndian.AppendUint64(body, uint64(e.Before)), byte(step))
	kind := kinds.CommandErasure
	if e.OfRecord {
		kind = kinds.CommandRecordErasure
	}
	return record.AppendCommand(dst, kind, append(body, e.Key...))
}

// ParseErasureStep decodes the body of either command, without OfRecord. The key refers to b.
func ParseErasureStep(b []byte) (Erasure, ErasureStep, error) {
	if len(b) < erasureStepBytes {
		return Erasure{}, 0, sizeError("erasure command", len(b))
	}
	step := ErasureStep(b[12])
	if step != EventsRedacted && step != ErasureDone {
		return Erasure{}, 0, fmt.Errorf("erasure step %d: %w", step, record.ErrCorrupt)
	}
	return Erasure{
		Partition: record.Partition(binary.LittleEndian.Uint32(b)),
		Before:    int64(binary.LittleEndian.Uint64(b[4:])),
		Key:       b[erasureStepBytes:],
	}, step, nil
}

// A PurgeOrder tells every node to purge what was dead in a partition at an entry. It stays after
// the erasure is done, for nodes that start from an older copy of their directory.
type PurgeOrder struct {
	Partition record.Partition
	Index     record.Index
	Term      record.Term
}

// Write puts a kinds.RowPurgeOrder into a batch.
func (o PurgeOrder) Write(batch *index.Batch, shard record.Shard) {
	value := binary.LittleEndian.AppendUint64(nil, uint64(o.Index))
	batch.Put(shard, purgeOrderRow(o.Partition), binary.LittleEndian.AppendUint64(value, uint64(o.Term)))
}

func purgeOrderRow(partition record.Partition) []byte {
	return binary.BigEndian.AppendUint32([]byte{kinds.RowPurgeOrder}, uint32(partition))
}

// ReadPurgeOrder returns a partition's latest order, or the zero value if nothing in it was ever redacted.
func ReadPurgeOrder(db *index.Index, shard record.Shard, partition record.Partition) (PurgeOrder, error) {
	row := purgeOrderRow(partition)
	value, ok, err := db.Get(shard, row)
	if err != nil || !ok {
		return PurgeOrder{}, err
	}
	return ParsePurgeOrder(row, value)
}

// ParsePurgeOrder decodes a kinds.RowPurgeOrder.
func ParsePurgeOrder(key, value []byte) (PurgeOrder, error) {
	if len(key) != 5 || len(value) != 16 {
		return PurgeOrder{}, sizeError("purge order row", len(value))
	}
	return PurgeOrder{
		Partition: record.Partition(binary.BigEndian.Uint32(key[1:])),
		Index:     record.Index(binary.LittleEndian.Uint64(value)),
		Term:      record.Term(binary.LittleEndian.Uint64(value[8:])),
	}, nil
}
