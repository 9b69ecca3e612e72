package log

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/index"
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

func TestRunsInAWideReadAreNotRequestedAgain(t *testing.T) {
	l := open(t, testConfig(vfs.NewMem()))
	info := lagReaders(t, l, 1, 1000)[0].info
	announce := func() int64 {
		before := l.Stats().PlannedReads
		l.Shard(1).Announce([]index.Run{{Index: info.Index, Position: info.Position, Bytes: 1000}}, 1000)
		return l.Stats().PlannedReads - before
	}
	if reads := announce(); reads != 1 {
		t.Errorf("%d requests for a run, want 1", reads)
	}
	l.LoadWidely(info.Position, info.Position, info.Position, wideWindowBytes)
	if reads := announce(); reads != 0 {
		t.Errorf("%d requests for a run in a loaded window", reads)
	}
}
