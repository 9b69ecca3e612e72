package log

import (
	"slices"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/segment"
)

const (
	// RecentChunkBytes is the unit in which the recent cache takes and returns memory.
	RecentChunkBytes = 8 << 20
	// recentWakeBytes is how much is appended before the entries are copied together.
	recentWakeBytes = 2 << 20
	// spareCheckInterval is how often the cache asks for its limit while it holds memory.
	spareCheckInterval = 250 * time.Millisecond
	// cacheAge is how long the cache keeps an entry after it was written.
	cacheAge = 5 * time.Minute

	// The cache spends at most one part in growthDivisor of the time on first touches of memory. On
	// virtual machines that return free pages to their host, those cost several times as much as
	// the copy. Unused time accumulates for at most growthWindow.
	growthDivisor = 16
	growthWindow  = 2 * time.Second
	// A cache that may not grow reuses its oldest chunk, unless that is newer than minRecentSpan.
	// Copying everything for so short a time would slow producers and help few consumers.
	minRecentSpan = 5 * time.Second
)

// add notes records that a shard has added to the tail cache, and their memory there. Those of every
// shard count towards waking the goroutine, because they push pending entries out of the tail cache.
func (r *recentCache) add(items []queuedRecord, memory int64, keep bool) {
	if r.log.config.SpareLimit == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range items {
		h := &items[i].header
		if keep && h.Kind == segment.KindCommand && h.PayloadBytes > h.TailBytes {
			r.pending = append(r.pending, recentEntry{position: h.Position, shard: h.Shard, bytes: h.PayloadBytes, tailBytes: h.TailBytes, tailCRC: h.TailCRC})
		}
	}
	r.sinceWake += memory
	if len(r.pending) > 0 && r.sinceWake >= min(recentWakeBytes, r.log.config.TailBytes/4) {
		r.sinceWake = 0
		select {
		case r.wake <- struct{}{}:
		default:
		}
	}
}

// run fills and resizes the cache until the log closes. No timer runs while the cache is empty.
func (r *recentCache) run() {
	var check <-chan time.Time
	for {
		select {
		case <-r.wake:
			if check == nil {
				r.resize(r.log.config.SpareLimit(r.pool.Bytes()))
				check = time.After(spareCheckInterval)
			}
			r.copyPending()
		case <-check:
			r.resize(r.log.config.SpareLimit(r.pool.Bytes()))
			if check = nil; r.pool.Bytes() > 0 {
				check = time.After(spareCheckInterval)
			}
		case <-r.log.closing:
			r.resize(0)
			return
		}
	}
}

// resize sets the limit, and evicts the chunks that are empty, too old or beyond it.
func (r *recentCache) resize(limit int64) {
	r.filling.Lock()
	defer r.filling.Unlock()
	r.limit = limit
	for i, c := range slices.Backward(r.chunks) {
		if len(c.entries) == 0 || time.Since(c.written) > cacheAge {
			r.evict(i)
		}
	}
	for len(r.chunks) > 0 && r.bytes > limit {
		r.evict(0)
	}
	// Spare chunks stay for a while, so that the next load reuses those of deleted records.
	if r.pool.Bytes() == r.bytes {
		r.spareSince = time.Now()
	}
	if r.pool.Bytes() > limit || time.Since(r.spareSince) > cacheAge {
		r.pool.Trim()
	}
}

// evict evicts the chunk at an index. The caller holds r.filling.
func (r *recentCache) evict(i int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.chunks[i]
	r.chunks = slices.Delete(r.chunks, i, i+1)
	r.chunksByShard[c.shard] = slices.DeleteFunc(r.chunksByShard[c.shard], func(other *chunk) bool { return other == c })
	r.bytes -= RecentChunkBytes
	c.frame.Release()
}

// copyPending copies the pending entries, except those that have left the tail cache already.
func (r *recentCache) copyPending() {
	r.filling.Lock()
	defer r.filling.Unlock()
	r.mu.Lock()
	pending := r.pending
	r.pending = make([]recentEntry, 0, len(pending))
	r.mu.Unlock()
	now := time.Now()
	for _, e := range pending {
		payload, f, ok := r.log.tail.get(e.position)
		if !ok {
			continue
		}
		if c := r.chunkFor(e); c != nil {
			e.offset, c.written = uint32(c.used), now
			c.used += copy(c.frame.Bytes()[c.used:], payload)
			r.mu.Lock()
			c.entries = append(c.entries, e)
			r.mu.Unlock()
		}
		f.Release()
	}
}

// chunkFor returns a chunk with room for an entry, or nil if there is no memory. The caller holds
// r.filling.
func (r *recentCache) chunkFor(e recentEntry) *chunk {
	if chunks := r.chunksByShard[e.shard]; len(chunks) > 0 {
		if c := chunks[len(chunks)-1]; c.used+int(e.bytes) <= len(c.frame.Bytes()) {
			return c
		}
	}
	if e.bytes > RecentChunkBytes-frame.Prefix { // One read from disk serves so large an entry well.
		return nil
	}
	if !r.canAllocate() && len(r.chunks) > 0 && (!r.hasRoom() || time.Since(r.chunks[0].written) >= minRecentSpan) {
		r.evict(0)
	}
	if !r.canAllocate() {
		return nil
	}
	f := r.allocate()
	if f == nil {
		r.limit = r.pool.Bytes() // The cache reuses its own chunks until the next resize.
		return nil
	}
	c := &chunk{frame: f, shard: e.shard, start: e.position}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.chunks, r.chunksByShard[e.shard] = append(r.chunks, c), append(r.chunksByShard[e.shard], c)
	r.bytes += RecentChunkBytes
	return c
}

// hasRoom reports whether another chunk fits the limit. It counts evicted chunks that responses still
// refer to, so slow consumers cannot push the cache beyond its limit. The caller holds r.filling.
func (r *recentCache) hasRoom() bool { return r.pool.Bytes()+RecentChunkBytes <= r.limit }

// canAllocate reports whether there is a spare chunk, or the cache may grow by one. The caller holds
// r.filling.
func (r *recentCache) canAllocate() bool {
	return r.pool.IdleBytes() > 0 || r.hasRoom() && !time.Now().Before(r.growAfter)
}

// allocate returns a frame for a chunk, or nil. If its memory is fresh, the time that the system takes to
// provide it postpones further growth. The caller holds r.filling.
func (r *recentCache) allocate() *frame.Frame {
	start, before := time.Now(), r.pool.Bytes()
	f := r.pool.TryGet(RecentChunkBytes - frame.Prefix)
	if r.pool.Bytes() <= before {
		return f
	}
	r.spareSince = start
	for page := range slices.Chunk(f.Bytes(), frame.MinMemory) {
		page[0] = 0
	}
	if earliest := start.Add(-growthWindow); r.growAfter.Before(earliest) {
		r.growAfter = earliest
	}
	r.growAfter = r.growAfter.Add(growthDivisor * time.Since(start))
	return f
}
