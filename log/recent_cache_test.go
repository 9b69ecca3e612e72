package log

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// openWithRecent opens a log that keeps the recent entries of shard 1, up to the returned limit.
func openWithRecent(t *testing.T) (*Log, *atomic.Int64) {
	t.Helper()
	limit := new(atomic.Int64)
	limit.Store(2 * RecentChunkBytes)
	config := testConfig(vfs.NewMem())
	config.SegmentBytes, config.TailBytes, config.ReadBytes = 1<<20, 1<<20, -1
	config.SpareLimit = func(int64) int64 { return limit.Load() }
	l := open(t, config)
	l.Shard(1).KeepRecent(true)
	return l, limit
}

// appendLarge appends entries of which the tail cache holds two, and a chunk sixteen.
func appendLarge(t *testing.T, s *Shard, count int) (runs []run) {
	t.Helper()
	for range count {
		runs = append(runs, appendExpected(t, s, 500<<10))
		synctest.Wait()
	}
	return runs
}

func wantDiskReads(t *testing.T, l *Log, runs []run, want int64) {
	t.Helper()
	before := l.Stats().DiskReads
	for i := range runs {
		runs[i].check(t)
	}
	if got := l.Stats().DiskReads - before; got != want {
		t.Errorf("%d of %d entries were read from disk, want %d", got, len(runs), want)
	}
}

func TestRecentCacheFollowsItsLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, limit := openWithRecent(t)
		wantChunks := func(after time.Duration, want int64) {
			t.Helper()
			time.Sleep(after)
			if got := l.Stats().RecentBytes; got != want*RecentChunkBytes {
				t.Errorf("the cache has %d bytes, want %d chunks", got, want)
			}
		}
		followed := appendLarge(t, l.Shard(2), 2)
		wantChunks(0, 0)
		runs := appendLarge(t, l.Shard(1), 36)
		wantChunks(time.Minute, 2)
		wantDiskReads(t, l, followed, 2)
		wantDiskReads(t, l, runs, 16)

		b, f, err := runs[16].read()
		noError(t, err)
		limit.Store(RecentChunkBytes)
		wantChunks(time.Second, 2)
		if !bytes.Equal(b, runs[16].batch) {
			t.Error("an eviction changed the bytes of a reader")
		}
		f.Release()
		wantChunks(time.Second, 1)
		wantDiskReads(t, l, runs, 32)
		wantChunks(cacheAge, 1) // It is spare now.
		wantDiskReads(t, l, runs[:34], 34)
		wantChunks(cacheAge, 0)

		limit.Store(0)
		appendLarge(t, l.Shard(1), 1)
		wantChunks(0, 0)
	})
}

func TestRecentCacheWhileGrowthIsSlow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, _ := openWithRecent(t)
		burst := appendLarge(t, l.Shard(1), 1)
		l.recent.growAfter = time.Now().Add(time.Minute)
		burst = append(burst, appendLarge(t, l.Shard(1), 19)...)
		wantDiskReads(t, l, burst[:16], 0)
		wantDiskReads(t, l, burst[16:18], 2) // The only chunk is too new to be reused.
		time.Sleep(minRecentSpan)
		runs := appendLarge(t, l.Shard(1), 4)
		wantDiskReads(t, l, burst, 20) // It has reused the chunk.
		time.Sleep(time.Minute)
		wantDiskReads(t, l, append(runs, appendLarge(t, l.Shard(1), 16)...), 0) // It has grown.
	})
}

func TestRecentCacheDoesNotServeDamage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, _ := openWithRecent(t)
		runs := appendLarge(t, l.Shard(1), 6)
		c := l.recent.chunks[0]
		for i, at := range []uint32{7, 1000, c.entries[2].bytes - 30} { // offset, records, footer
			c.frame.Bytes()[c.entries[i].offset+at]++
		}
		wantDiskReads(t, l, runs, 3)
	})
}

func TestRecentCacheForgetsErasedEntries(t *testing.T) {
	for _, later := range []int{0, 4} { // The entry is still pending, or was copied.
		bubble.Test(t, func(t *testing.T) {
			l, _ := openWithRecent(t)
			s := l.Shard(1)
			shared, _, _ := sharedEntry()
			appendAll(t, s, shared, entry(2, 1, 100))
			appendLarge(t, s, later)
			purgeAll(t, s)
			runs := appendLarge(t, s, 6)
			wantPurged(t, s)

			noError(t, s.Compact(s.Last()))
			noError(t, l.Remove(SegmentOf(runs[0].info.Position)))
			if _, _, err := runs[0].read(); !errors.Is(err, ErrNotFound) {
				t.Errorf("reading from a removed segment: %v", err)
			}
			wantDiskReads(t, l, runs[2:], 0)

			appendLarge(t, l.Shard(2), 3)
			noError(t, l.Shard(2).Compact(3))
			for _, info := range l.Segments() {
				if info.Sealed {
					noError(t, l.Remove(info.Number))
				}
			}
			time.Sleep(cacheAge + time.Second)
			if held := l.Stats().RecentBytes; held != 0 {
				t.Errorf("%d bytes are held for removed segments", held)
			}
		})
	}
}

// Each small run in an unsent response keeps its whole chunk in memory.
func TestRecentCacheCountsChunksThatReadersHold(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, limit := openWithRecent(t)
		s := l.Shard(1)
		for range 4 {
			small := appendExpected(t, s, 100)
			appendLarge(t, s, 16)
			_, f, err := small.read()
			noError(t, err)
			t.Cleanup(f.Release)
			if got := l.Stats().RecentBytes; got > limit.Load() {
				t.Fatalf("the cache has %d bytes, limit %d", got, limit.Load())
			}
		}
	})
}

// A repair takes the copy of a node that has purged the entry, so this node's purge finds nothing.
func TestRecentCacheForgetsEntriesThatARepairPurged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		shared, _, _ := sharedEntry()
		peer, _ := openWithRecent(t)
		appendAll(t, peer.Shard(2), shared)
		info, err := peer.Shard(2).Info(1)
		noError(t, err)
		purgeAll(t, peer.Shard(2))
		payload, f, err := peer.Shard(2).PinInfo(info)
		noError(t, err)
		defer f.Release()

		l, _ := openWithRecent(t)
		s := l.Shard(1)
		appendAll(t, s, shared, entry(2, 1, 100))
		appendLarge(t, s, 4)
		noError(t, s.Compact(2))
		l.SetRepairSource(&copies{entries: map[record.Index]Entry{1: {Index: 1, Term: 1, Payload: payload}}})
		damage(t, l.config.FS, firstPosition, func(b []byte) { clear(b[segment.HeaderBytes+len(payload)-40:][:30]) })
		noError(t, l.CheckSegment(t.Context(), 1, func(int) error { return nil }))
		purgeAll(t, s)
		wantPurged(t, s)
	})
}
