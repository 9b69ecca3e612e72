package segment_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// Any damage to one byte of a record header is repaired; damage to two bytes is an error.
func TestRepairRecordHeaders(t *testing.T) {
	data, headers := sample()
	if testing.Short() {
		headers = headers[:1]
	}
	for i := range headers {
		_, offset := segment.SplitPosition(headers[i].Position)
		for at := range int64(segment.HeaderBytes) {
			for by := 1; by < 256; by++ {
				b := bytes.Clone(data)
				b[offset+at] ^= byte(by)
				f, repairedAt := file(b), int64(-1)
				f.OnRepair = func(offset int64) { repairedAt = offset }
				if h, err := f.ReadHeader(offset); err != nil || h != headers[i] || repairedAt != offset {
					t.Fatalf("record %d, byte %d changed by %02x: %+v, %v", i, at, by, h, err)
				}
			}
			b := bytes.Clone(data)
			b[offset+at] ^= 1
			b[offset+(at+7)%segment.HeaderBytes] ^= 1
			f := file(b)
			f.OnRepair = func(int64) { t.Errorf("record %d: damage to bytes %d and %d was repaired", i, at, at+7) }
			if _, err := f.ReadHeader(offset); err == nil {
				t.Errorf("record %d: damage to bytes %d and %d was not noticed", i, at, at+7)
			}
		}
	}
}

func TestRepairSegmentHeaders(t *testing.T) {
	for _, rows := range []int{0, 2, 6, 16} {
		header := segment.FileHeader{Number: 7, Start: segment.PositionAt(7, segment.FileHeaderBytes(rows)), PreviousEnd: segment.PositionAt(6, 5120), CreatedAt: time.UnixMilli(1e12)}
		for i := range rows {
			header.Shards = append(header.Shards, segment.ShardState{Shard: record.Shard(i), First: record.Index(i + 1), Last: 1000, Range: segment.IndexRange{Low: 9, High: 99}})
		}
		data := header.Encode()
		for at := range 72 + 72*rows {
			for _, by := range []byte{1, 8, 128, 0xff} {
				b := bytes.Clone(data)
				b[at] ^= by
				f := segment.File{Source: bytes.NewReader(b), Path: "x", Number: 7, OnRepair: func(int64) {}}
				got, err := f.ReadSegmentHeader(int64(len(b)))
				if by == 0xff && rows > 6 { // could be a torn write, so it is not repaired
					continue
				}
				if err != nil || !bytes.Equal(got.Encode(), data) {
					t.Fatalf("%d rows, byte %d changed by %02x: %v", rows, at, by, err)
				}
			}
		}
	}
	f := segment.File{Source: bytes.NewReader(make([]byte, 8192)), Path: "x", Number: 7, OnRepair: func(int64) { t.Error("there was nothing to repair") }}
	if _, err := f.ReadSegmentHeader(8192); err == nil {
		t.Error("a segment that was never written to has a header")
	}
}
