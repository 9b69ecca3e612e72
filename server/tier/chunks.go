package tier

import (
	"cmp"
	"maps"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
)

// A chunk is the piece that a sequential reader downloads at once. Large chunks save requests, but the chunks of
// all partitions that are being read must fit into the cache, or each would be evicted before its reader returns.

const (
	// maxPieceMemory bounds a chunk of several blocks.
	maxPieceMemory = 2 << 20
	// scanLasts is how long a partition counts as being read. A slow worker needs minutes to visit all of its partitions.
	scanLasts = 10 * time.Minute
	// keepsUpWithin is how soon after its download a fast reader finishes a chunk. A slow one may take as much at once, but later.
	keepsUpWithin = time.Second
)

// A scan records how a partition is being read in sequence.
type scan struct {
	readAt time.Time
	// pace is about the bytes per second of the pieces that were finished within keepsUpWithin, as of pacedAt.
	pace    float64
	pacedAt time.Time
}

// addToPace lets the earlier bytes fade with a time constant of half a second.
func (s *scan) addToPace(bytes int64) {
	s.pace, s.pacedAt = s.pace*math.Exp(-time.Since(s.pacedAt).Seconds()*2)+float64(bytes)*2, time.Now()
}

// noteScan counts a partition among those that are being read. The caller holds mu.
func (c *cache) noteScan(partition record.Partition) {
	now := time.Now()
	if now.Sub(c.prunedAt) > time.Minute {
		c.prunedAt = now
		maps.DeleteFunc(c.scans, func(_ record.Partition, s *scan) bool { return now.Sub(s.readAt) > scanLasts })
	}
	if c.scans[partition] == nil {
		c.scans[partition] = &scan{}
	}
	c.scans[partition].readAt = now
}

// chunkBytes returns the size of a partition's next chunk. The caller holds mu.
func (c *cache) chunkBytes(partition record.Partition) int {
	scans := int64(max(1, len(c.scans)))
	// Each partition needs room for two chunks and a directory. A fast reader may have more, because it
	// finishes a chunk while that is still reserved.
	bytes := c.tier.config.CacheBytes / 3 / scans
	if s := c.scans[partition]; s != nil {
		s.addToPace(0)
		bytes = max(bytes, int64(s.pace))
	}
	bytes = max(frame.MinMemory, min(bytes, maxPieceMemory, c.link.share(scans)))
	return 1<<(bits.Len64(uint64(bytes))-1) - frame.Prefix // That fills a frame.
}

// cachedChunk returns the range of blocks of the piece that has a block, if there is one. The caller holds mu.
func (c *cache) cachedChunk(source *coldRun, d *directory, block int) (first, end int, found bool) {
	at := d.batches[block]
	for _, p := range c.pieces[source.slice.Nonce] {
		if p.key.start <= at.start && at.start < p.key.end && !p.isOutdated() {
			first, _ = slices.BinarySearchFunc(d.batches[:block], p.key.start, func(e extent, start uint32) int { return cmp.Compare(e.start, start) })
			return first, max(block+1, min(first+len(p.extents), len(d.batches))), true
		}
	}
	return block, block + 1, false
}

// chunk returns the range of blocks to download together with a block. It leaves out those that are cached.
// The caller holds mu.
func (c *cache) chunk(source *coldRun, d *directory, block int, mayGoBack bool) (first, end int) {
	first, end, found := c.cachedChunk(source, d, block)
	if found {
		return first, end
	}
	at, limit := d.batches[block], uint32(c.chunkBytes(source.slice.Partition))
	from, to := uint32(0), source.slice.BatchBytes // the gap between the cached pieces
	for _, p := range c.pieces[source.slice.Nonce] {
		switch {
		case p.isOutdated():
		case p.key.start >= at.end():
			to = min(to, p.key.start)
		default:
			from = max(from, p.key.end)
		}
	}
	for end < len(d.batches) && d.batches[end].end() <= min(to, at.start+limit) {
		end++
	}
	// A reader that arrives just before a cached piece is probably going backward.
	if stop := d.batches[end-1].end(); mayGoBack && stop == to && end < len(d.batches) {
		for first > 0 && d.batches[first-1].start >= from && stop-d.batches[first-1].start <= limit {
			first--
		}
	}
	return first, end
}
