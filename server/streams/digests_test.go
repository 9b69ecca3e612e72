package streams

import (
	"fmt"
	"iter"
	"sync/atomic"
	"testing"

	"github.com/stela-db/stela/log/record"
)

func TestResentEventsReadTheirBatchOnce(t *testing.T) {
	builder := record.NewBuilder()
	for i := range 100 {
		builder.Add(0, fmt.Append(nil, i), nil, []record.Header{{Key: []byte(HeaderEventID), Value: []byte("id")}})
	}
	sent, err := builder.AppendBatch(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	reads := 0
	q := NewSequencer(Config{
		Completed:   new(atomic.Uint64),
		ErasedBelow: func(record.Partition, []byte) (int64, error) { return 0, nil },
		Records:     func(b record.Batch) iter.Seq2[record.Record, error] { return new(record.Codecs).Records(b, len(b)) },
		ReadBatch: func(_ record.Partition, _ record.Offset, read func(record.Batch) error) error {
			reads++
			return read(sent)
		},
	})
	for r, err := range q.config.Records(sent) {
		batch := &Batch{partitions: 1, count: 1}
		if rejected := batch.Add(0, &r); err != nil || rejected != nil {
			t.Fatal(err, rejected)
		}
		q.streams.Add(streamKey{1, string(r.Key)}, streamState{recent: []recentEvent{{offset: record.Offset(r.OffsetDelta), id: HashID([]byte("id"))}}})
		if _, duplicate, err := q.Check(1, sent, batch, 1); !duplicate || err != nil || reads != 1 {
			t.Fatalf("got duplicate %t after %d reads, want true after one: %v", duplicate, reads, err)
		}
	}
}
