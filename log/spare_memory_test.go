package log

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

const testFloor = 4 << 20

// openWithSpare opens a log with a history of 40 MB in shard 2, which keeps the recent entries of shard 1.
func openWithSpare(t *testing.T, bytes int64) (l *Log, history []run, spare *atomic.Int64) {
	t.Helper()
	spare = new(atomic.Int64)
	spare.Store(bytes)
	config := testConfig(vfs.NewMem())
	config.SegmentBytes, config.TailBytes, config.ReadBytes = 1<<20, 1<<20, testFloor
	config.SpareLimit = func(int64) int64 { return spare.Load() }
	l = open(t, config)
	l.Shard(1).KeepRecent(true)
	history = appendLarge(t, l.Shard(2), 80)
	appendLarge(t, l.Shard(3), 2) // These push the history out of the tail cache.
	return l, history, spare
}

// scan reads runs at 50 MB/s, and returns how many bytes that took from the disk.
func scan(t *testing.T, l *Log, runs []run) int64 {
	t.Helper()
	before := l.Stats()
	for i := range runs {
		runs[i].check(t)
		time.Sleep(10 * time.Millisecond)
		checkBounds(t, l)
	}
	after := l.Stats()
	return after.Extents.Bytes - before.Extents.Bytes + (after.DiskReads-before.DiskReads)*int64(len(runs[0].batch))
}

func TestExtentsStayInSpareMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, history, spare := openWithSpare(t, 64<<20)
		scan(t, l, history)
		time.Sleep(cacheAge - time.Minute)
		if read := scan(t, l, history); read != 0 {
			t.Errorf("the second scan read %d bytes", read)
		}

		spare.Store(0)
		time.Sleep(time.Second)
		if held := l.readAhead.pool.Bytes(); held == 0 || held > 2*testFloor {
			t.Errorf("without spare memory, the extents take %d bytes", held)
		}
		if read := scan(t, l, history); read < 35e6 || read > 45e6 {
			t.Errorf("without spare memory, a scan read %d bytes", read)
		}
		time.Sleep(cacheAge + time.Second)
		if held := l.readAhead.pool.Bytes(); held != 0 {
			t.Errorf("unused extents take %d bytes", held)
		}
	})
}

func TestScanKeepsTheNewestEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const budget = 4 * RecentChunkBytes
		l, history, _ := openWithSpare(t, budget)
		written := appendLarge(t, l.Shard(1), 64)
		for range 2 {
			scan(t, l, history)
		}
		stats := l.Stats()
		if stats.RecentBytes != budget/2 || stats.Extents.Memory != testFloor+budget/2 {
			t.Errorf("the recent entries take %d bytes, and the extents %d", stats.RecentBytes, stats.Extents.Memory)
		}
		if read := scan(t, l, written[32:]); read != 0 {
			t.Errorf("%d bytes of the newest entries were read from the disk", read)
		}
	})
}

func TestExtentsThatReadersHoldCountAsSpareMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const budget = 16 << 20
		l, history, _ := openWithSpare(t, budget)
		var held []*frame.Frame
		for i := range history[:20] {
			_, f, err := history[i].read()
			noError(t, err)
			held = append(held, f)
			synctest.Wait()
		}
		scan(t, l, history[20:])
		time.Sleep(time.Second)
		if pool := l.readAhead.pool; pool.Bytes()-pool.IdleBytes() > testFloor+budget {
			t.Errorf("the extents take %d bytes", pool.Bytes()-pool.IdleBytes())
		}
		for _, f := range held {
			f.Release()
		}
	})
}

func TestWideReadsEvictOnlyWhatHasBeenUsed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, history, spare := openWithSpare(t, 0)
		if l.CanReadWidely() {
			t.Error("a wide read may start without room")
		}
		spare.Store(32 << 20)
		time.Sleep(time.Second)
		if !l.CanReadWidely() {
			t.Error("a wide read may not use spare memory")
		}
		history[0].check(t)
		time.Sleep(time.Second)
		history[30].check(t)
		time.Sleep(time.Second)
		scan(t, l, history[:2])
		if l.CanReadWidely() {
			t.Error("a wide read may evict extents that nobody has read yet")
		}
		if scan(t, l, history); !l.CanReadWidely() {
			t.Error("a wide read may not evict extents that were read whole")
		}
	})
}

// A reader of a few small runs, such as the upload of a quiet topic, must not fill the spare memory with the rest.
func TestUselessExtentsDoNotStay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, history, _ := openWithSpare(t, 1<<30)
		var quiet []run
		for range 2 * trialBytes >> 20 {
			quiet = append(quiet, appendExpected(t, l.Shard(3), 100))
			appendLarge(t, l.Shard(2), 2)
		}
		scan(t, l, quiet)
		if stats := l.Stats().Extents; stats.Memory > trialBytes || stats.Bytes > trialBytes*3/2 {
			t.Errorf("after the quiet topic: %+v", stats)
		}
		time.Sleep(trialTimeout + time.Second)
		before := l.Stats().DiskReads
		if scan(t, l, history); l.Stats().DiskReads != before {
			t.Error("the next reader does not get extents")
		}
	})
}
