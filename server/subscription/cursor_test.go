package subscription

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/log/record"
)

// FuzzCursor also wraps its input in a valid header and checksum, which mutations would never hit.
func FuzzCursor(f *testing.F) {
	topic := record.TopicID{7}
	good := FormatCursor(topic, []int64{0, 300, 1 << 62})
	for _, seed := range []string{"", "~1", good, good + "~", good + "~0", good + "~A", history.ID(99).Mark(good), "\x05\x80", "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"} {
		f.Add(seed)
	}
	lineage := history.Lineage{{ID: 99, Ends: map[[16]byte][]int64{topic: {5}}}}
	f.Fuzz(func(t *testing.T, text string) {
		body := slices.Concat([]byte{cursorFormat}, topic[:], []byte(text))
		for _, marked := range []string{text, base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(body, crc32.ChecksumIEEE(body)))} {
			cursor, id := history.Cut(marked)
			if id.Mark(cursor) != marked {
				t.Fatalf("%q was cut into %q and history %s", marked, cursor, id)
			}
			offsets, err := DecodeCursor(topic, cursor)
			if err != nil {
				if !errors.Is(err, ErrInvalidCursor) {
					t.Fatalf("%q: %v", marked, err)
				}
				continue
			}
			if again, err := DecodeCursor(topic, FormatCursor(topic, offsets)); err != nil || !slices.Equal(again, offsets) {
				t.Fatalf("%v became %v, %v", offsets, again, err)
			}
			if _, err := DecodeCursor(record.TopicID{8}, cursor); err == nil {
				t.Fatalf("another topic took %q", marked)
			}
			if id != 99 && lineage.Check(id, topic, 0, offsets...) == nil && slices.ContainsFunc(offsets, func(o int64) bool { return o > 5 }) {
				t.Fatalf("the lost offsets %v were accepted", offsets)
			}
		}
	})
}
