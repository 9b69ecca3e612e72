package group

import (
	"bytes"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
)

func TestFencedOffsetsEndWithTheirPartition(t *testing.T) {
	rowsAt := func(offset record.Offset) map[string][]byte {
		pending := &pendingOffsets{transaction: 1, topics: []CommitTopic{{Name: "t", Partitions: []CommitPartition{{Number: 3, Offset: offset}}}}}
		return map[string][]byte{
			string(offsetKey("g", "t", 0)): appendOffset(nil, &storedOffset{number: 3, offset: offset, metadata: "kept"}),
			string(pendingKey("g", 9)):     appendPending(nil, pending),
		}
	}
	for before, after := range map[record.Offset]record.Offset{4: 4, 5: 5, 6: 5} {
		for key, value := range rowsAt(before) {
			got, err := FencedRow([]byte(key), value, map[record.Partition]record.Offset{3: 5}, time.Time{})
			if err != nil || !bytes.Equal(got, rowsAt(after)[key]) {
				t.Errorf("row %q at offset %d became %x, %v; want offset %d", key, before, got, err, after)
			}
		}
	}
}
