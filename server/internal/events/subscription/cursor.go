package subscription

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"github.com/stela-db/stela/log/record"
)

// ErrInvalidCursor is wrapped by the error for a cursor that is damaged or belongs to another topic.
var ErrInvalidCursor = errors.New("invalid cursor")

// A cursor lies between two records in each partition, so it serves both directions. It consists
// of a format byte, the topic's id, one offset per partition and a checksum. Without the checksum,
// a mistyped cursor could skip events silently.
const cursorFormat = 1

// maxCursorOffsets is far above the partitions of a topic. It bounds the memory for a cursor in a
// request body, where each bit may stand for an offset.
const maxCursorOffsets = 1 << 16

// FormatCursor returns the cursor before an offset of each partition.
func FormatCursor(id record.TopicID, offsets []int64) string {
	var b []byte
	for _, offset := range offsets {
		b = binary.AppendUvarint(b, uint64(offset))
	}
	return sealCursor(cursorFormat, id, b)
}

func sealCursor(format byte, id record.TopicID, offsets []byte) string {
	b := slices.Concat([]byte{format}, id[:], offsets)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// ParseCursor returns the offsets of a cursor, by partition.
func ParseCursor(topic Topic, text string) ([]int64, error) {
	offsets, err := DecodeCursor(topic.ID(), text)
	if err == nil && len(offsets) != topic.Partitions() {
		return nil, errDamagedCursor
	}
	return offsets, err
}

var errDamagedCursor = fmt.Errorf("%w: pass a cursor exactly as the server sent it, or end", ErrInvalidCursor)

// DecodeCursor is the inverse of FormatCursor and PackCursor, for any number of offsets.
func DecodeCursor(id record.TopicID, text string) ([]int64, error) {
	owner, offsets, err := decodeCursor(text)
	if err == nil && owner != id {
		return nil, fmt.Errorf("%w: it belongs to another topic, or to a deleted one of this name; start again without it", ErrInvalidCursor)
	}
	return offsets, err
}

func decodeCursor(text string) (id record.TopicID, offsets []int64, _ error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	head, body := 1+len(id), len(b)-crc32.Size
	switch {
	case err != nil || body < head || crc32.ChecksumIEEE(b[:body]) != binary.BigEndian.Uint32(b[body:]):
		return id, nil, errDamagedCursor
	case b[0] == cursorFormat:
		offsets, err = plainOffsets(b[head:body])
	case b[0] == packedFormat:
		offsets, err = unpackOffsets(b[head:body])
	default:
		err = errDamagedCursor
	}
	return record.TopicID(b[1:head]), offsets, err
}

func plainOffsets(b []byte) (offsets []int64, _ error) {
	for len(b) > 0 {
		offset, n := binary.Uvarint(b)
		if n <= 0 || offset > math.MaxInt64 || len(offsets) == maxCursorOffsets {
			return nil, errDamagedCursor
		}
		offsets, b = append(offsets, int64(offset)), b[n:]
	}
	return offsets, nil
}
