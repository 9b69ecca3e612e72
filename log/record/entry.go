package record

import (
	"encoding/binary"
	"fmt"
	"iter"
)

const (
	// RowBytes is the size of one row of an entry's table.
	RowBytes = 48
	// TrailerBytes is the size of the fixed-size end of an entry.
	TrailerBytes = 24
	// CommandHeaderBytes is the size of a command's header: kind (1), zero (3), length (4).
	CommandHeaderBytes = 8

	entryMagic = 0x45544c53 // "SLTE"
)

// A BatchInfo is one row of an entry's table: where a batch is, and what the state machine needs to
// know about it without reading the batch.
//
//	 0 partition u32      4 base offset i64     12 last offset delta i32   16 position u32
//	20 bytes u32         24 producer id i64     32 producer epoch i16      34 attributes u16
//	36 base sequence i32 40 max timestamp i64
type BatchInfo struct {
	Partition       Partition
	BaseOffset      Offset
	LastOffsetDelta int32
	Position        uint32 // of the batch's first byte within the entry
	Bytes           uint32
	ProducerID      int64
	ProducerEpoch   int16
	Attributes      uint16
	BaseSequence    int32
	MaxTimestamp    int64 // milliseconds since 1970
}

// NextOffset returns the offset after the batch's last record.
func (b *BatchInfo) NextOffset() Offset { return b.BaseOffset + Offset(b.LastOffsetDelta) + 1 }

// AppendBatchInfo appends the encoded row to dst.
func AppendBatchInfo(dst []byte, r *BatchInfo) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(r.Partition))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.BaseOffset))
	dst = binary.LittleEndian.AppendUint32(dst, uint32(r.LastOffsetDelta))
	dst = binary.LittleEndian.AppendUint32(dst, r.Position)
	dst = binary.LittleEndian.AppendUint32(dst, r.Bytes)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.ProducerID))
	dst = binary.LittleEndian.AppendUint16(dst, uint16(r.ProducerEpoch))
	dst = binary.LittleEndian.AppendUint16(dst, r.Attributes)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(r.BaseSequence))
	return binary.LittleEndian.AppendUint64(dst, uint64(r.MaxTimestamp))
}

func parseRow(b []byte) BatchInfo {
	return BatchInfo{
		Partition:       Partition(binary.LittleEndian.Uint32(b)),
		BaseOffset:      Offset(binary.LittleEndian.Uint64(b[4:])),
		LastOffsetDelta: int32(binary.LittleEndian.Uint32(b[12:])),
		Position:        binary.LittleEndian.Uint32(b[16:]),
		Bytes:           binary.LittleEndian.Uint32(b[20:]),
		ProducerID:      int64(binary.LittleEndian.Uint64(b[24:])),
		ProducerEpoch:   int16(binary.LittleEndian.Uint16(b[32:])),
		Attributes:      binary.LittleEndian.Uint16(b[34:]),
		BaseSequence:    int32(binary.LittleEndian.Uint32(b[36:])),
		MaxTimestamp:    int64(binary.LittleEndian.Uint64(b[40:])),
	}
}

// A Command is input for a state machine that is stored in an entry next to the batches. The broker
// defines the kinds.
type Command struct {
	Kind uint8
	Body []byte
}

// AppendCommand appends an encoded command to dst.
func AppendCommand(dst []byte, kind uint8, body []byte) []byte {
	dst = append(dst, kind, 0, 0, 0)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(body)))
	return append(dst, body...)
}

// AppendFooter appends the table, the commands (already encoded with AppendCommand) and the trailer.
// term is the term in which the leader stamped the entry: every replica skips an entry that Raft
// appended in another term.
func AppendFooter(dst []byte, rows []BatchInfo, commands []byte, term Term) []byte {
	for i := range rows {
		dst = AppendBatchInfo(dst, &rows[i])
	}
	dst = append(dst, commands...)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(rows)))
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(commands)))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(term))
	dst = binary.LittleEndian.AppendUint32(dst, 0)
	return binary.LittleEndian.AppendUint32(dst, entryMagic)
}

// FooterBytes returns the size of the footer that AppendFooter appends.
func FooterBytes(rows, commands int) int { return rows*RowBytes + commands + TrailerBytes }

// Footer is the parsed end of an entry. It refers to the bytes it was parsed from.
type Footer struct {
	Term     Term // in which the entry was stamped
	batches  []byte
	commands []byte
}

// FooterSize returns the size of the footer at the end of payload, which the record header's CRC
// covers.
func FooterSize(payload []byte) (int, error) {
	if len(payload) < TrailerBytes {
		return 0, fmt.Errorf("entry of %d bytes, a trailer has %d: %w", len(payload), TrailerBytes, ErrCorrupt)
	}
	t := payload[len(payload)-TrailerBytes:]
	if m := binary.LittleEndian.Uint32(t[20:]); m != entryMagic {
		return 0, fmt.Errorf("entry trailer is %08x, want %08x: %w", m, uint32(entryMagic), ErrCorrupt)
	}
	n := uint64(binary.LittleEndian.Uint32(t))*RowBytes + uint64(binary.LittleEndian.Uint32(t[4:])) + TrailerBytes
	if n > uint64(len(payload)) {
		return 0, fmt.Errorf("entry of %d bytes with a footer of %d: %w", len(payload), n, ErrCorrupt)
	}
	return int(n), nil
}

// ParseFooter parses the footer of an entry. b is the payload or any part of it that contains the
// footer.
func ParseFooter(b []byte) (Footer, error) {
	n, err := FooterSize(b)
	if err != nil {
		return Footer{}, err
	}
	b = b[len(b)-n:]
	t := b[n-TrailerBytes:]
	rows := int(binary.LittleEndian.Uint32(t)) * RowBytes
	footer := Footer{Term: Term(binary.LittleEndian.Uint64(t[8:])), batches: b[:rows], commands: b[rows : n-TrailerBytes]}
	for remaining := footer.commands; len(remaining) > 0; {
		if len(remaining) < CommandHeaderBytes || uint64(binary.LittleEndian.Uint32(remaining[4:])) > uint64(len(remaining)-CommandHeaderBytes) {
			return Footer{}, fmt.Errorf("command exceeds the remaining %d bytes: %w", len(remaining), ErrCorrupt)
		}
		remaining = remaining[CommandHeaderBytes+binary.LittleEndian.Uint32(remaining[4:]):]
	}
	return footer, nil
}

// BatchCount returns the number of batches.
func (f Footer) BatchCount() int { return len(f.batches) / RowBytes }

// Batch returns row i, from 0 to BatchCount-1.
func (f Footer) Batch(i int) BatchInfo { return parseRow(f.batches[i*RowBytes:]) }

// PartitionOf returns only the partition of row i.
func (f Footer) PartitionOf(i int) Partition {
	return Partition(binary.LittleEndian.Uint32(f.batches[i*RowBytes:]))
}

// Commands yields the commands in order. Their bodies alias the entry's bytes.
func (f Footer) Commands() iter.Seq[Command] {
	return func(yield func(Command) bool) {
		for remaining := f.commands; len(remaining) > 0; {
			n := CommandHeaderBytes + int(binary.LittleEndian.Uint32(remaining[4:]))
			if !yield(Command{Kind: remaining[0], Body: remaining[CommandHeaderBytes:n:n]}) {
				return
			}
			remaining = remaining[n:]
		}
	}
}

// CheckEntry checks an entry: the footer is well-formed, and every batch is where its row says, has a
// valid CRC and matches its row. The footer's own CRC is in the record header of log/segment and is not
// checked here.
func CheckEntry(payload []byte) error {
	footer, err := ParseFooter(payload)
	if err != nil {
		return err
	}
	n, _ := FooterSize(payload)
	body := payload[:len(payload)-n]
	for i := range footer.BatchCount() {
		row := footer.Batch(i)
		end := uint64(row.Position) + uint64(row.Bytes)
		if end > uint64(len(body)) {
			return fmt.Errorf("row %d ends at %d of %d: %w", i, end, len(body), ErrCorrupt)
		}
		batch := body[row.Position:end]
		if err := CheckBatch(batch); err != nil {
			return fmt.Errorf("row %d: %w", i, err)
		}
		if b := Batch(batch); b.BaseOffset() != row.BaseOffset || b.LeaderEpoch() != footer.Term.Epoch() || b.LastOffsetDelta() != row.LastOffsetDelta {
			return fmt.Errorf("row %d: batch at offset %d epoch %d, want %d and %d: %w",
				i, b.BaseOffset(), b.LeaderEpoch(), row.BaseOffset, footer.Term.Epoch(), ErrCorrupt)
		}
	}
	return nil
}

// IsPurged reports whether an entry has lost batches to a purge, so that its rows no longer cover all
// bytes before its footer. Replicas purge on their own, and their copies of such an entry may differ.
func IsPurged(payload []byte) bool {
	footer, err := ParseFooter(payload)
	if err != nil {
		return false
	}
	covered := FooterBytes(footer.BatchCount(), len(footer.commands))
	for i := range footer.BatchCount() {
		covered += int(footer.Batch(i).Bytes)
	}
	return covered < len(payload)
}
