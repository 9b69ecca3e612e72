package broker

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
)

const (
	stampBytes    = 24
	logStartBytes = 12
	dropBytes     = 4
	levelBytes    = 4
)

// A stamp is what the sequencer writes into an entry: entries of one generation are numbered from 1 without gaps. When
// Raft refuses one, the entries after it were decided upon a state that never came: all replicas skip them, and the
// sequencer begins a new generation.
type stamp struct {
	generation uint64
	number     uint64
	time       int64 // when the leader built the entry, milliseconds since 1970
}

func (s stamp) append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, s.generation)
	dst = binary.LittleEndian.AppendUint64(dst, s.number)
	return binary.LittleEndian.AppendUint64(dst, uint64(s.time))
}

func parseStamp(b []byte) (stamp, error) {
	if len(b) != stampBytes {
		return stamp{}, commandSizeError("stamp", len(b))
	}
	return stamp{
		generation: binary.LittleEndian.Uint64(b),
		number:     binary.LittleEndian.Uint64(b[8:]),
		time:       int64(binary.LittleEndian.Uint64(b[16:])),
	}, nil
}

func commandSizeError(name string, bytes int) error {
	return fmt.Errorf("%s command of %d bytes: %w", name, bytes, record.ErrCorrupt)
}

func appendLogStart(dst []byte, partition record.Partition, start record.Offset) []byte {
	var body [logStartBytes]byte
	binary.LittleEndian.PutUint32(body[:], uint32(partition))
	binary.LittleEndian.PutUint64(body[4:], uint64(start))
	return record.AppendCommand(dst, kinds.CommandLogStart, body[:])
}

func appendDrop(dst []byte, partition record.Partition) []byte {
	var body [dropBytes]byte
	binary.LittleEndian.PutUint32(body[:], uint32(partition))
	return record.AppendCommand(dst, kinds.CommandDropPartition, body[:])
}

func partitionKey(partition record.Partition) []byte {
	return binary.BigEndian.AppendUint32([]byte{kinds.RowPartition}, uint32(partition))
}

func parsePartitionKey(key []byte) (record.Partition, bool) {
	if len(key) != 5 {
		return 0, false
	}
	return record.Partition(binary.BigEndian.Uint32(key[1:])), true
}

func segmentKey(number int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{kinds.RowSegment}, uint64(number))
}

func skippedKey(i record.Index) []byte {
	return binary.BigEndian.AppendUint64([]byte{kinds.RowSkipped}, uint64(i))
}
