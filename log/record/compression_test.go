package record

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Every level that Kafka's configs allow has an effect and gives records that can be read.
func TestCompressionLevels(t *testing.T) {
	var codecs Codecs
	var text []byte
	for i := range 5000 {
		text = fmt.Appendf(text, "order %d was placed by customer %d; ", i, i*7919%1000)
	}
	levels := map[Codec][]int{
		CodecGzip: {-1, 1, 2, 3, 4, 5, 6, 7, 8, 9}, CodecLZ4: {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17},
		CodecZstd: {-131072, -1, 0, 1, 3, 6, 10, 19, 22}, CodecSnappy: {0}, CodecNone: {0},
	}
	for codec, each := range levels {
		sizes := map[int]int{}
		for range 2 { // the second time with pooled state
			for _, level := range each {
				packed, err := codecs.CompressWith(nil, Compression{codec, level}, text)
				if err != nil {
					t.Fatalf("%s level %d: %v", codec, level, err)
				}
				sizes[level] = len(packed)
				if out, err := codecs.Decompress(nil, codec, packed, len(text)); err != nil || !bytes.Equal(out, text) {
					t.Errorf("%s level %d: %d bytes, error %v", codec, level, len(out), err)
				}
			}
		}
		different := map[int]bool{}
		for _, size := range sizes {
			different[size] = true
		}
		if len(each) > 1 && len(different) < 3 {
			t.Errorf("%s: the level makes no difference: %v", codec, sizes)
		}
	}
}

// A batch that is compressed in another way keeps its records and all other fields of the header.
func TestRecompress(t *testing.T) {
	var codecs Codecs
	for _, from := range allCodecs {
		builder := NewBuilder()
		builder.Codec, builder.ProducerID, builder.ProducerEpoch, builder.BaseSequence = from, 7, 3, 12
		for i := range 20 {
			builder.Add(1000+int64(i), []byte("k"), []byte(strings.Repeat("v", i*10)), []Header{{Key: []byte("h")}})
		}
		b, err := builder.AppendBatch(nil, &codecs)
		if err != nil {
			t.Fatal(err)
		}
		original := Batch(b)
		original.StampLogAppendTime(5000)
		original.Stamp(42, 6)
		for _, to := range allCodecs {
			got, err := codecs.Recompress(original, DefaultCompression(to), 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			if err := CheckBatch(got); err != nil || got.Codec() != to {
				t.Errorf("%s to %s: codec %s, error %v", from, to, got.Codec(), err)
			}
			if diff := cmp.Diff(recordsOf(t, original), recordsOf(t, got)); diff != "" {
				t.Errorf("%s to %s: %s", from, to, diff)
			}
			same := bytes.Equal(got[:8], original[:8]) && bytes.Equal(got[12:17], original[12:17]) && bytes.Equal(got[23:BatchHeaderBytes], original[23:BatchHeaderBytes])
			if !same || got.Attributes()&^attributeCodec != original.Attributes()&^attributeCodec {
				t.Errorf("%s to %s: the header has changed", from, to)
			}
		}
		if _, err := codecs.Recompress(original, DefaultCompression(CodecZstd), 100); from != CodecNone && !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s: error %v, wanted %v", from, err, ErrTooLarge)
		}
	}
}

// The outer loop's records must survive the inner loop, and those of Records must survive both.
func TestBorrowedRecordsShareNoMemoryInUse(t *testing.T) {
	var codecs Codecs
	for _, codec := range allCodecs {
		batchOf := func(value string) Batch {
			builder := NewBuilder()
			builder.Codec = codec
			builder.Add(1000, nil, []byte(value), nil)
			builder.Add(1000, nil, []byte(value), nil)
			b, err := builder.AppendBatch(nil, &codecs)
			if err != nil {
				t.Fatal(err)
			}
			return b
		}
		outer, inner := strings.Repeat("o", 500), strings.Repeat("i", 300)
		outerBatch, innerBatch := batchOf(outer), batchOf(inner)
		var kept Record
		for r := range codecs.Records(outerBatch, 1<<20) {
			kept = r
		}
		read := 0
		for range 10 {
			for o, outerErr := range codecs.BorrowRecords(outerBatch, 1<<20) {
				for i, innerErr := range codecs.BorrowRecords(innerBatch, 1<<20) {
					if read++; outerErr != nil || innerErr != nil || string(o.Value) != outer || string(i.Value) != inner || string(kept.Value) != outer {
						t.Fatalf("%s: read %.9q and %.9q, and kept %.9q: %v, %v", codec, o.Value, i.Value, kept.Value, outerErr, innerErr)
					}
				}
			}
		}
		if read != 40 {
			t.Errorf("%s: read %d pairs of records", codec, read)
		}
	}
}

// A pool may drop what it gets, and does so at random under the race detector, so one reuse in many attempts counts.
func TestBorrowedRecordsReuseTheirCopy(t *testing.T) {
	var codecs Codecs
	builder := NewBuilder()
	builder.Codec = CodecSnappy
	builder.Add(1000, nil, make([]byte, 500), nil)
	b, err := builder.AppendBatch(nil, &codecs)
	if err != nil {
		t.Fatal(err)
	}
	const attempts = 100
	copies := map[*byte]bool{}
	for range attempts {
		for r := range codecs.BorrowRecords(b, 1<<20) {
			copies[&r.Value[0]] = true
		}
	}
	if len(copies) == attempts {
		t.Error("each loop has allocated its own copy")
	}
}

func recordsOf(t *testing.T, b Batch) []Record {
	t.Helper()
	var all []Record
	for r, err := range new(Codecs).Records(b, 1<<20) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, r)
	}
	return all
}
