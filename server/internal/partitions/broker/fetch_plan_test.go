package broker

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

const largeEntryBytes = 200 << 10

// largeEntries returns a node with empty caches, and a partition that has every third entry of its log.
func largeEntries(t *testing.T, entries int) (*mixedHistory, *Partition) {
	h := newMixedHistory(t, 3)
	for range entries {
		for _, p := range h.partitionsOf("clicks") {
			h.mustProduce(p, testBatch{values: []string{strings.Repeat("c", largeEntryBytes)}})
		}
	}
	return h, h.partition("clicks", 0)
}

func TestDenseFetchLoadsItsOwnEntriesAhead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const entries = 30
		h, p := largeEntries(t, entries)
		result := h.Fetch(t.Context(), &FetchRequest{MaxBytes: 1 << 20, Partitions: one(p, 0)})
		served := result.Partitions[0].Records
		result.Release()
		synctest.Wait()
		if loaded := h.log.Stats().Extents.Loaded; served == 0 || loaded < 2*served {
			t.Errorf("%d entries are loaded after a response with %d", loaded, served)
		}
		h.wantCost("a fetch", diskCost{entries * largeEntryBytes * 11 / 10, 2 * entries}, func() {
			if got, _ := measureBatches(h.fetchAll(h.partitionsOf("clicks")[:1])); got != entries {
				t.Errorf("fetched %d records of %d", got, entries)
			}
		})
	})
}

func TestLoadedEntriesServeNoDamage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h, p := largeEntries(t, 30)
		h.flip(p, 2, func(header, payload int64) int64 { return header + payload/2 })
		result := h.Fetch(t.Context(), &FetchRequest{MaxBytes: 1 << 20, Partitions: one(p, 0)})
		defer result.Release()
		if got, _ := measureBatches(bytes.Join(result.Partitions[0].Batches, nil)); got != 2 || h.log.Stats().Extents.Hits != 2 {
			t.Errorf("fetched %d records, want the 2 before the damage from the cache: %+v", got, h.log.Stats().Extents)
		}
	})
}
