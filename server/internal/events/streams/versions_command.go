package streams

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/varint"
	"github.com/stela-db/stela/log/record"
)

const versionsHeaderBytes = 12

// maxVersionBytes is what one record adds to a command beside its key.
const maxVersionBytes = 3 + binary.MaxVarintLen64 + binary.MaxVarintLen32 + len(EventID{})

// AppendVersionsHeader begins the body of a command.
func AppendVersionsHeader(dst []byte, partition record.Partition, base record.Offset) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(partition))
	return binary.LittleEndian.AppendUint64(dst, uint64(base))
}

// AppendVersion adds a record, by its offset minus the base offset, to the body of a command.
func AppendVersion(dst, key []byte, version int64, delta int32, id EventID) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(key)))
	dst = append(dst, key...)
	dst = binary.AppendUvarint(dst, uint64(version))
	dst = binary.AppendUvarint(dst, uint64(delta))
	return append(dst, id[:]...)
}

// PartitionOf returns the partition whose records a command gives versions or tags to; false for a command of another kind.
func PartitionOf(command record.Command) (record.Partition, bool) {
	if command.Kind != kinds.CommandVersions && command.Kind != kinds.CommandTags || len(command.Body) < versionsHeaderBytes {
		return 0, false
	}
	return record.Partition(binary.LittleEndian.Uint32(command.Body)), true
}

// VisitVersions calls visit for each record in the body of a command; key refers to b.
func VisitVersions(b []byte, visit func(partition record.Partition, key []byte, version int64, offset record.Offset, id EventID) error) error {
	if len(b) < versionsHeaderBytes {
		return fmt.Errorf("versions command of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	partition := record.Partition(binary.LittleEndian.Uint32(b))
	base := record.Offset(binary.LittleEndian.Uint64(b[4:]))
	for r := (varint.Reader{Buf: b[versionsHeaderBytes:]}); len(r.Buf) > 0; {
		key := r.Next(int(min(r.Uint(), math.MaxInt32)))
		version, delta, id := r.Uint(), r.Uint(), r.Next(len(EventID{}))
		if r.Invalid {
			return fmt.Errorf("versions command of %d bytes: %w", len(b), record.ErrCorrupt)
		}
		if err := visit(partition, key, int64(version), base+record.Offset(delta), EventID(id)); err != nil {
			return err
		}
	}
	return nil
}
