package producers

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
)

const (
	sequenceBytes = 30
	expireBytes   = 20
	beginBytes    = 30
	endBytes      = 31
)

// AppendSequence appends a kinds.CommandSequence.
func AppendSequence(dst []byte, key Key, epoch int16, b Batch) []byte {
	var body [sequenceBytes]byte
	putKey(body[:], key)
	binary.LittleEndian.PutUint16(body[12:], uint16(epoch))
	binary.LittleEndian.PutUint32(body[14:], uint32(b.First))
	binary.LittleEndian.PutUint32(body[18:], uint32(b.Last))
	binary.LittleEndian.PutUint64(body[22:], uint64(b.Base))
	return record.AppendCommand(dst, kinds.CommandSequence, body[:])
}

// ParseSequence decodes the body of a kinds.CommandSequence.
func ParseSequence(b []byte) (Key, int16, Batch, error) {
	if len(b) != sequenceBytes {
		return Key{}, 0, Batch{}, fmt.Errorf("producer command of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	return parseKey(b), int16(binary.LittleEndian.Uint16(b[12:])), Batch{
		First: int32(binary.LittleEndian.Uint32(b[14:])),
		Last:  int32(binary.LittleEndian.Uint32(b[18:])),
		Base:  record.Offset(binary.LittleEndian.Uint64(b[22:])),
	}, nil
}

// AppendExpire appends a kinds.CommandExpireProducer.
func AppendExpire(dst []byte, key Key, last int64) []byte {
	var body [expireBytes]byte
	putKey(body[:], key)
	binary.LittleEndian.PutUint64(body[12:], uint64(last))
	return record.AppendCommand(dst, kinds.CommandExpireProducer, body[:])
}

// ParseExpire decodes the body of a kinds.CommandExpireProducer.
func ParseExpire(b []byte) (key Key, last int64, err error) {
	if len(b) != expireBytes {
		return Key{}, 0, fmt.Errorf("expire command of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	return parseKey(b), int64(binary.LittleEndian.Uint64(b[12:])), nil
}

// A Boundary is where a transaction begins or ends in a partition.
type Boundary struct {
	Key
	Epoch     int16
	Number    uint64        // of the transaction
	Offset    record.Offset // of its first record or of its marker
	Committed bool          // only of an end
}

// AppendBegin appends a kinds.CommandBeginTransaction.
func AppendBegin(dst []byte, b *Boundary) []byte {
	var body [beginBytes]byte
	putBoundary(body[:], b)
	return record.AppendCommand(dst, kinds.CommandBeginTransaction, body[:])
}

// AppendEnd appends a kinds.CommandEndTransaction.
func AppendEnd(dst []byte, b *Boundary) []byte {
	var body [endBytes]byte
	putBoundary(body[:], b)
	if b.Committed {
		body[beginBytes] = 1
	}
	return record.AppendCommand(dst, kinds.CommandEndTransaction, body[:])
}

// ParseBoundary decodes the body of a kinds.CommandBeginTransaction or kinds.CommandEndTransaction.
func ParseBoundary(kind uint8, b []byte) (Boundary, error) {
	if kind == kinds.CommandBeginTransaction && len(b) != beginBytes || kind == kinds.CommandEndTransaction && len(b) != endBytes {
		return Boundary{}, fmt.Errorf("transaction command of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	return Boundary{
		Key: parseKey(b), Epoch: int16(binary.LittleEndian.Uint16(b[12:])), Number: binary.LittleEndian.Uint64(b[14:]),
		Offset: record.Offset(binary.LittleEndian.Uint64(b[22:])), Committed: kind == kinds.CommandEndTransaction && b[beginBytes] != 0,
	}, nil
}

func putBoundary(body []byte, b *Boundary) {
	putKey(body, b.Key)
	binary.LittleEndian.PutUint16(body[12:], uint16(b.Epoch))
	binary.LittleEndian.PutUint64(body[14:], b.Number)
	binary.LittleEndian.PutUint64(body[22:], uint64(b.Offset))
}

func putKey(b []byte, key Key) {
	binary.LittleEndian.PutUint32(b, uint32(key.Partition))
	binary.LittleEndian.PutUint64(b[4:], uint64(key.ID))
}

func parseKey(b []byte) Key {
	return Key{Partition: record.Partition(binary.LittleEndian.Uint32(b)), ID: int64(binary.LittleEndian.Uint64(b[4:]))}
}
