package client

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// FuzzFetched compares the records of a plain batch with those that franz-go decodes.
func FuzzFetched(f *testing.F) {
	batch, err := encodeBatch(nil, "key", []Event{
		{ID: "1", Type: "a", Source: "/s", Data: []byte("1")},
		{ID: "2", Type: "b", Source: "/s", Subject: "x"},
		{ID: "3", Type: "c", Source: "/s", Data: []byte("{}"), Extensions: []Attribute{{"trace", ""}}},
	}, time.UnixMilli(5000))
	if err != nil {
		f.Fatal(err)
	}
	for from := range uint8(3) {
		f.Add(batch[batchHeaderBytes:], from)
	}
	f.Add(batch[batchHeaderBytes:len(batch)-1], uint8(0))
	f.Fuzz(func(t *testing.T, records []byte, from uint8) {
		data := slices.Concat(batch[:batchHeaderBytes], records)
		binary.BigEndian.PutUint32(data[8:], uint32(len(data)-12))
		binary.BigEndian.PutUint32(data[17:], crc32.Checksum(data[batchCRCFrom:], crc32.MakeTable(crc32.Castagnoli)))
		// A response may end with the start of another batch.
		response := &kmsg.FetchResponseTopicPartition{RecordBatches: append(data, batch[:70]...)}
		s := span{topic: "t", next: int64(from), end: 3}
		part, err := newFetched(s, response, nil)
		if err != nil || len(part.plain) != len(data) {
			t.Fatalf("%d of %d bytes are plain: %v", len(part.plain), len(data), err)
		}
		var got, want []Record
		err = part.each(nil, func(r *Record) error { got = append(got, *r); return nil })
		decoded, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Topic: "t"}, response, nil, nil)
		if len(decoded.Records) < 3 {
			return // Nodes reject such a batch; it must only not panic.
		}
		for _, r := range decoded.Records {
			if r.Offset >= s.next && r.Offset < s.end {
				want = append(want, fromKafka(r))
			}
		}
		// franz-go computes times in nanoseconds, which may overflow.
		if diff := cmp.Diff(want, got, cmp.Transformer("ns", time.Time.UnixNano)); diff != "" || err != nil {
			t.Fatalf("%v: %s", err, diff)
		}
		response.RecordBatches[len(data)-1]++
		if _, err := newFetched(s, response, nil); !errors.Is(err, errMalformed) {
			t.Fatalf("a damaged batch: %v", err)
		}
	})
}
