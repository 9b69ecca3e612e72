package link

import (
	"errors"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
)

func TestUnpack(t *testing.T) {
	batchAt := func(offset record.Offset) []byte {
		builder := record.NewBuilder()
		builder.Add(1, nil, []byte("value"), nil)
		batch, err := builder.AppendBatch(nil, nil)
		check(t, err)
		record.Batch(batch).Stamp(offset, 0)
		return batch
	}
	legacy := kmsg.MessageV1{Offset: 5, Magic: 1, Timestamp: 1, Value: []byte("value")}
	encoded := legacy.AppendTo(nil)
	legacy.MessageSize, legacy.CRC = int32(len(encoded)-sizeEnd), int32(crc32.ChecksumIEEE(encoded[magicAt:]))
	damaged := batchAt(4)
	damaged[len(damaged)-2]++
	for name, test := range map[string]struct {
		data             []byte
		batches, records int
		next             int64
		err              error
	}{
		"nothing":          {next: 4},
		"a cut batch":      {data: slices.Concat(batchAt(6), batchAt(7)[:65]), batches: 1, next: 7},
		"legacy, then new": {data: slices.Concat(legacy.AppendTo(nil), batchAt(6)), records: 2, next: 7},
		"new, then legacy": {data: legacy.AppendTo(batchAt(4)), batches: 1, next: 5},
		"damage":           {data: damaged, next: 4, err: record.ErrCorrupt},
	} {
		fetched := &chunk{from: 4}
		fetched.RecordBatches, fetched.LogStartOffset = test.data, 100
		d, err := new(feed).unpack(fetched, kgo.DefaultDecompressor())
		if !errors.Is(err, test.err) || len(d.batches) != test.batches || len(d.records) != test.records || d.next != test.next || d.start != d.next {
			t.Errorf("%s: got %+v, %v", name, d, err)
		}
	}
}
