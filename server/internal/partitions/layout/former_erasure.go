package layout

import (
	"encoding/binary"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// Erased lists what has been erased in one partition.
type Erased struct {
	Streams map[[16]byte]int64 // by the hash of the key: the first version that stays
	Records []ErasedRecord
}

func formerErasuresPrefix(partition record.Partition) []byte {
	return binary.BigEndian.AppendUint32([]byte{kinds.RowFormerErasure}, uint32(partition))
}

// WriteFormer puts the kinds.RowFormerErasure of a partition that is being dropped into a batch.
func (e *Erased) WriteFormer(batch *index.Batch, shard record.Shard, partition record.Partition) {
	for hash, before := range e.Streams {
		batch.Put(shard, append(formerErasuresPrefix(partition), hash[:]...), binary.LittleEndian.AppendUint64(nil, uint64(before)))
	}
	for _, r := range e.Records {
		batch.Put(shard, binary.BigEndian.AppendUint64(formerErasuresPrefix(partition), uint64(r.Offset)), binary.LittleEndian.AppendUint64(nil, uint64(r.Timestamp)))
	}
}

// ReadFormerErasures returns what was erased in a dropped partition.
func ReadFormerErasures(db *index.Index, shard record.Shard, partition record.Partition) (Erased, error) {
	e, prefix := Erased{Streams: map[[16]byte]int64{}}, formerErasuresPrefix(partition)
	rows, scanError := db.Scan(shard, prefix)
	for row, value := range rows {
		switch key := row[len(prefix):]; {
		case len(value) == 8 && len(key) == 16:
			e.Streams[[16]byte(key)] = int64(binary.LittleEndian.Uint64(value))
		case len(value) == 8 && len(key) == 8:
			e.Records = append(e.Records, ErasedRecord{partition, record.Offset(binary.BigEndian.Uint64(key)), int64(binary.LittleEndian.Uint64(value))})
		default:
			return e, sizeError("former erasure row", len(value))
		}
	}
	return e, scanError()
}
