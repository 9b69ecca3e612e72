package log

import (
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// The cache stays small while one consumer reads. It grows when another one follows at a distance, which then
// causes no reads.
func TestCacheGrowsForFollowers(t *testing.T) {
	const count, behind, measured = 700, 300, 550
	config := testConfig(vfs.NewMem())
	config.SegmentBytes = 8 << 20
	for name, follows := range map[string]bool{"alone": false, "followed": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				config.Dir = name
				l := open(t, config)
				l.readAhead.size = 2 << 20
				runs := lagReaders(t, l, count, 100_000)
				largest, loaded := int64(0), int64(0)
				for i := range runs {
					if i == measured {
						loaded = l.Stats().Extents.Loaded
					}
					runs[i].check(t)
					synctest.Wait() // The step at which the cache grows depends on how far prefetching has come.
					if follows && i >= behind {
						runs[i-behind].check(t)
						synctest.Wait()
					}
					largest = max(largest, l.Stats().Extents.Memory)
					checkBounds(t, l)
				}
				if keeps := largest > 32<<20; keeps != follows {
					t.Errorf("up to %d MiB in memory", largest>>20)
				}
				if loaded = l.Stats().Extents.Loaded - loaded; loaded > (count-measured)/10 { // Prefetching is ahead, so the first reader alone needs fewer.
					t.Errorf("%d extents were loaded for the last %d entries of 100 kB", loaded, count-measured)
				}
			})
		})
	}
}

// sizeToKeep is the size with which the data would not have been evicted.
func TestEvictionHistory(t *testing.T) {
	const extents, size = 2 * evictionHistoryLength, 10
	var h evictionHistory
	for i := range record.Position(extents) { // Each takes one byte of the cache.
		h.add(&extent{start: 100 * i, end: 100*i + 50, memory: 1}, size)
	}
	for i := range record.Position(extents) {
		want := int64(0)
		if age := int64(extents - i); age <= evictionHistoryLength {
			want = size + age
		}
		if got := h.sizeToKeep(100*i + 49); got != want {
			t.Errorf("extent %d: %d, want %d", i, got, want)
		}
		if got := h.sizeToKeep(100*i + 50); got != 0 {
			t.Errorf("after extent %d: %d", i, got)
		}
	}
	h.add(&extent{start: 0, end: 50, memory: 1}, size)
	h.add(&extent{start: 0, end: 50, memory: 1}, size)
	if got := h.sizeToKeep(0); got != size+1 {
		t.Errorf("evicted twice: %d", got)
	}
}
