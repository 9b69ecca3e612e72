package log

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestWideLoadsStayWithinTheirBudget(t *testing.T) {
	const budget, count, entryBytes = 2 * wideWindowBytes, 50, 100_000
	config := testConfig(vfs.NewMem())
	config.SegmentBytes = 8 << 20
	l := open(t, config)
	runs := lagReaders(t, l, count, entryBytes)
	from, to := runs[0].info.Position, runs[count-1].info.Position
	for call := range int64(2) { // The second reader continues where the first one had to stop.
		rest := l.LoadWidely(from, to, to, budget)
		if loaded := l.Stats().PlannedBytes; rest != 0 || loaded != (call+1)*budget {
			t.Fatalf("call %d leaves %d of its budget, with %d bytes loaded in all", call, rest, loaded)
		}
	}
	if rest := l.LoadWidely(from, to, to, budget); rest <= 0 || l.Stats().PlannedBytes < count*entryBytes {
		t.Errorf("the last call leaves %d of its budget, with %d bytes loaded in all", rest, l.Stats().PlannedBytes)
	}
}
