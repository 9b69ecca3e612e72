package cleaner

import (
	"testing"

	"github.com/stela-db/stela/log/record"
)

func TestEndedTransactions(t *testing.T) {
	ended := newEndedTransactions([]Aborted{{ProducerID: 7, First: 10, Last: 20}, {ProducerID: 8, First: 15, Last: 30}, {ProducerID: 7, First: 40, Last: 50}})
	batch := func(producer int64, offset record.Offset, transactional bool) record.Batch {
		b := record.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = producer, 0, 0
		b.Add(1, nil, nil, nil)
		made, err := b.AppendBatch(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if transactional {
			made[22] |= 0x10
		}
		record.Batch(made).Stamp(offset, 1)
		return made
	}
	for _, test := range []struct {
		producer      int64
		offset        record.Offset
		transactional bool
		want          bool
	}{
		{7, 9, true, false},
		{7, 10, true, true},
		{7, 19, true, true},
		{7, 25, true, false},
		{7, 45, true, true},
		{7, 60, true, false},
		{8, 12, true, false},
		{8, 25, true, true},
		{9, 12, true, false},
		{7, 12, false, false},
	} {
		if got := ended.isAborted(batch(test.producer, test.offset, test.transactional)); got != test.want {
			t.Errorf("%+v: %v", test, got)
		}
	}
	for last, want := range map[record.Offset]record.Offset{5: 9, 10: 14, 16: 39, 41: 100} {
		if got := ended.endBefore(last, 100); got != want {
			t.Errorf("a batch that ends at %d is extended to %d, wanted %d", last, got, want)
		}
	}
	if !ended.needsMarker(20) || ended.needsMarker(21) {
		t.Error("only the markers of aborted transactions stay")
	}
}
