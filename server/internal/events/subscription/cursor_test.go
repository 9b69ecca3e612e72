package subscription

import (
	"errors"
	"math/rand/v2"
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
	f.Add(string(packOffsets([]int64{0, 3, 900})))
	lineage := history.Lineage{{ID: 99, Ends: map[[16]byte][]int64{topic: {5}}}}
	f.Fuzz(func(t *testing.T, text string) {
		for _, marked := range []string{text, sealCursor(cursorFormat, topic, []byte(text)), sealCursor(packedFormat, topic, []byte(text))} {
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

// Two cursors of 1,800 characters fit into the 4 KiB of headers that nginx allows by default.
func TestPackCursor(t *testing.T) {
	random, topic := rand.New(rand.NewPCG(1, 2)), record.TopicID{7}
	for name, test := range map[string]struct {
		offset    func() int64
		maxLength int
	}{
		"empty":                  {func() int64 { return 0 }, 250},
		"similar":                {func() int64 { return 1e9 + random.Int64N(500) }, 1800},
		"half read":              {func() int64 { return random.Int64N(2) * (1e9 + random.Int64N(500)) }, 1800},
		"uneven":                 {func() int64 { return random.Int64N(1 << 20) }, 3600},
		"largest that is packed": {func() int64 { return 1<<maxPackedBits - 1 - random.Int64N(1<<maxPackedBits)>>random.IntN(60) }, 12_000},
		"too large to pack":      {random.Int64, 12_100},
	} {
		offsets := make([]int64, 1000)
		for i := range offsets {
			offsets[i] = test.offset()
		}
		cursor := PackCursor(FormatCursor(topic, offsets))
		if got, err := DecodeCursor(topic, cursor); err != nil || !slices.Equal(got, offsets) || len(cursor) > test.maxLength {
			t.Errorf("%s: %d characters, the same offsets: %t, error %v", name, len(cursor), slices.Equal(got, offsets), err)
		}
	}
	if short := FormatCursor(topic, make([]int64, 100)); PackCursor(short) != short {
		t.Error("a short cursor has left the format that every release reads")
	}
}

func TestCursorWithTooManyOffsets(t *testing.T) {
	topic := record.TopicID{7}
	for count, want := range map[int]error{maxCursorOffsets: nil, maxCursorOffsets + 1: ErrInvalidCursor} {
		offsets := make([]int64, count)
		for name, cursor := range map[string]string{
			"plain":  FormatCursor(topic, offsets),
			"packed": sealCursor(packedFormat, topic, packOffsets(offsets)),
		} {
			if _, err := DecodeCursor(topic, cursor); !errors.Is(err, want) {
				t.Errorf("%d %s offsets: got error %v, want %v", count, name, err, want)
			}
		}
	}
}
