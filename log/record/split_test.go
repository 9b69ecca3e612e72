package record

import (
	"errors"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestSplitBatchHasTheSameRecords(t *testing.T) {
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		codecs, b := new(Codecs), NewBuilder()
		b.Codec = codec
		for i := range 100 { // The gaps are those of a compacted batch.
			b.AddAt(int32(3*i), int64(1000+i), fmt.Append(nil, "key", i), make([]byte, i), []Header{{Key: []byte("name")}})
		}
		whole, err := b.AppendBatch(nil, codecs)
		if err != nil {
			t.Fatal(err)
		}
		want, _ := collect(codecs, whole, 1<<20)
		rest, err := codecs.AppendSplit(nil, whole, 200, 1<<20)
		var got []Record
		for err == nil && len(rest) > 0 {
			var part Batch
			if part, rest, err = NextBatch(rest); err != nil {
				break
			}
			var records []Record
			records, err = collect(codecs, part, 400)
			if got = append(got, records...); err == nil && part.LastOffset() != part.Offset(&got[len(got)-1]) {
				t.Errorf("%v: a part does not end at its last record", codec)
			}
		}
		if difference := cmp.Diff(want, got); err != nil || len(got) != 100 || difference != "" {
			t.Errorf("%v: %v %s", codec, err, difference)
		}
		if _, err := codecs.AppendSplit(nil, whole, 200, 1000); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%v beyond the limit: %v", codec, err)
		}
	}
}
