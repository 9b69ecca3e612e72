package broker

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/log/record"
)

// The kinds of commands in entries. They are on disk: never change one.
const (
	// commandStamp begins every entry of a data shard, see stamp.
	commandStamp uint8 = 1
	// commandLogStart moves the start of a partition: partition u32, offset u64.
	commandLogStart uint8 = 2
	// commandDropPartition says that a partition was deleted: partition u32.
	commandDropPartition uint8 = 3
	// commandFeatureLevel raises the shard's feature level: level u32.
	commandFeatureLevel uint8 = 7
	// commandRewrite replaces runs of a partition by the entry's batches, see rewriteCommand.
	commandRewrite uint8 = 8
	// commandCompacted says how far a partition is compacted: partition u32, then as in the partition's row.
	commandCompacted uint8 = 9
	// commandAppendTime says when a rewrite's events were first appended, up to the next such command: first offset u64, time u64.
	commandAppendTime uint8 = 12
	// 4 is streams.CommandKind; 5, 6, 10 and 11 belong to package producers; 16 is coordinator.CommandKind; 17 is
	// controller.CommandKind; 18 is transaction.CommandKind.
)

// The first byte of a key in a data shard's rows of the index says whose it is. All keys
// of the metadata shard are the controller's.
const (
	rowAborted   byte = 'a' // partition u32, chunk u32, both big-endian: aborted transactions, see abortedTransactions
	rowLastStamp byte = 'c' // the last entry's stamp
	rowLevel     byte = 'f' // the feature level; absent at level 0
	// 'd' is producers.RowPrefix, 'g' is coordinator.RowPrefix, 't' is transaction.RowPrefix.
	rowPartition byte = 'p' // partition u32 big-endian
	rowSegment   byte = 's' // segment u64 big-endian: where the shard's entries in it begin; of this node only
	rowSkipped   byte = 'x' // index u64 big-endian: an entry that was not applied although its term is right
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
	return record.AppendCommand(dst, commandLogStart, body[:])
}

func appendDrop(dst []byte, partition record.Partition) []byte {
	var body [dropBytes]byte
	binary.LittleEndian.PutUint32(body[:], uint32(partition))
	return record.AppendCommand(dst, commandDropPartition, body[:])
}

func partitionKey(partition record.Partition) []byte {
	return binary.BigEndian.AppendUint32([]byte{rowPartition}, uint32(partition))
}

func parsePartitionKey(key []byte) (record.Partition, bool) {
	if len(key) != 5 {
		return 0, false
	}
	return record.Partition(binary.BigEndian.Uint32(key[1:])), true
}

func segmentKey(number int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{rowSegment}, uint64(number))
}

func skippedKey(i record.Index) []byte {
	return binary.BigEndian.AppendUint64([]byte{rowSkipped}, uint64(i))
}
