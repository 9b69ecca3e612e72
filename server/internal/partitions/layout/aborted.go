package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
)

// AbortedBytes is the size of an encoded AbortedTransaction.
const AbortedBytes = 32

// An AbortedTransaction is one whose records consumers leave out.
type AbortedTransaction struct {
	ProducerID  int64
	First, Last record.Offset // its first record and its marker
	// Stable is the last stable offset after the marker. Transactions that were aborted later begin
	// there or after it.
	Stable record.Offset
}

// AbortedPrefix returns what the keys of a partition's kinds.RowAborted begin with.
func AbortedPrefix(partition record.Partition) []byte {
	return binary.BigEndian.AppendUint32([]byte{kinds.RowAborted}, uint32(partition))
}

// AbortedKey returns the key of a kinds.RowAborted.
func AbortedKey(partition record.Partition, chunk uint32) []byte {
	return binary.BigEndian.AppendUint32(AbortedPrefix(partition), chunk)
}

// Append appends the transaction to the value of a kinds.RowAborted.
func (t *AbortedTransaction) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(t.ProducerID))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(t.First))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(t.Last))
	return binary.LittleEndian.AppendUint64(dst, uint64(t.Stable))
}

// ParseAborted decodes the value of a kinds.RowAborted.
func ParseAborted(b []byte) ([]AbortedTransaction, error) {
	if len(b) == 0 || len(b)%AbortedBytes != 0 {
		return nil, fmt.Errorf("aborted transactions of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	all := make([]AbortedTransaction, 0, len(b)/AbortedBytes)
	for ; len(b) > 0; b = b[AbortedBytes:] {
		all = append(all, AbortedTransaction{
			ProducerID: int64(binary.LittleEndian.Uint64(b)), First: record.Offset(binary.LittleEndian.Uint64(b[8:])),
			Last: record.Offset(binary.LittleEndian.Uint64(b[16:])), Stable: record.Offset(binary.LittleEndian.Uint64(b[24:])),
		})
	}
	return all, nil
}
