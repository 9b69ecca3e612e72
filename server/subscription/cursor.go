package subscription

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/stela-db/stela/log/record"
)

// ErrInvalidCursor is wrapped by the error for a cursor that is damaged or belongs to another topic.
var ErrInvalidCursor = errors.New("invalid cursor")

// A cursor lies between two records in each partition, so it serves both directions. It consists
// of a format byte, the topic's id, one offset per partition and a checksum. Without the checksum,
// a mistyped cursor could skip events silently.
const cursorFormat = 1

// FormatCursor returns the cursor before an offset of each partition.
func FormatCursor(id record.TopicID, offsets []int64) string {
	b := append([]byte{cursorFormat}, id[:]...)
	for _, offset := range offsets {
		b = binary.AppendUvarint(b, uint64(offset))
	}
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

// DecodeCursor is the inverse of FormatCursor, for any number of offsets.
func DecodeCursor(id record.TopicID, text string) ([]int64, error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	body := len(b) - crc32.Size
	if err != nil || body < 1+len(id) || b[0] != cursorFormat || crc32.ChecksumIEEE(b[:body]) != binary.BigEndian.Uint32(b[body:]) {
		return nil, errDamagedCursor
	}
	b, ok := bytes.CutPrefix(b[1:body], id[:])
	if !ok {
		return nil, fmt.Errorf("%w: it belongs to another topic, or to a deleted one of this name; start again without it", ErrInvalidCursor)
	}
	var offsets []int64
	for len(b) > 0 {
		offset, n := binary.Uvarint(b)
		if n <= 0 || offset > math.MaxInt64 {
			return nil, errDamagedCursor
		}
		offsets, b = append(offsets, int64(offset)), b[n:]
	}
	return offsets, nil
}
