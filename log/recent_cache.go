package log

import (
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// recentCache keeps commands for consumers after they have left the tail cache, in memory that
// nothing else needs (Config.SpareLimit). A goroutine packs copies of them into large chunks, so
// that appends never wait for fresh memory, and evicting a chunk really frees it.
type recentCache struct {
	log  *Log
	pool *frame.Pool
	wake chan struct{} // tells the goroutine that there are entries to copy
	done sync.WaitGroup

	// filling is held while the cache is changed, so that a segment cannot be purged between the
	// copying of an entry and its publication. It is locked before mu, and guards the next fields.
	filling    sync.Mutex
	limit      int64     // from Config.SpareLimit
	growAfter  time.Time // when the cache may next touch fresh memory
	spareSince time.Time // when the pool last had no spare chunk

	mu            sync.Mutex // guards the fields below and the entries of all chunks
	pending       []recentEntry
	sinceWake     int64                     // memory that the tail cache has taken in
	chunks        []*chunk                  // oldest first; changed only with filling held too
	chunksByShard map[record.Shard][]*chunk // the same chunks
	bytes         int64                     // memory of their frames
}

// A chunk holds payloads of one shard. Bytes before used never change.
type chunk struct {
	frame   *frame.Frame
	shard   record.Shard
	start   record.Position // of the first entry that was added
	entries []recentEntry   // ascending
	used    int
	written time.Time // when the last entry was added
}

type recentEntry struct {
	position           record.Position
	offset, bytes      uint32 // of the payload in its chunk
	tailBytes, tailCRC uint32
	shard              record.Shard
	checked            bool // The checksums of the copy were verified.
}

func newRecentCache(l *Log) *recentCache {
	return &recentCache{
		log: l, pool: l.config.Pool.NewSibling(math.MaxInt64), wake: make(chan struct{}, 1),
		chunksByShard: map[record.Shard][]*chunk{},
	}
}

// KeepRecent sets whether the shard's new entries stay in spare memory. That pays off only on the
// node from which consumers read them.
func (s *Shard) KeepRecent(keep bool) { s.keepRecent.Store(keep) }

// IsRecent reports whether the recent cache has the entry at a position.
func (s *Shard) IsRecent(position record.Position) bool { return s.log.recent.has(s.number, position) }

// get returns an entry's payload and its frame, which the caller releases, or false. The first read
// of an entry verifies its checksums; a damaged copy counts as missing.
func (r *recentCache) get(shard record.Shard, position record.Position) ([]byte, *frame.Frame, bool) {
	r.mu.Lock()
	c, found := r.find(shard, position)
	if found == nil {
		r.mu.Unlock()
		return nil, nil, false
	}
	e := *found
	c.frame.Retain()
	r.mu.Unlock()
	payload := c.frame.Bytes()[e.offset:][:e.bytes]
	if e.checked {
		return payload, c.frame, true
	}
	header := segment.Header{Kind: segment.KindCommand, PayloadBytes: e.bytes, TailBytes: e.tailBytes, TailCRC: e.tailCRC}
	if header.CheckPayload(payload) != nil {
		c.frame.Release()
		return nil, nil, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, found = r.find(shard, position); found != nil {
		found.checked = true
	}
	return payload, c.frame, true
}

// has reports whether the cache has an entry.
func (r *recentCache) has(shard record.Shard, position record.Position) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, found := r.find(shard, position)
	return found != nil
}

// find returns an entry and its chunk, or nil. The caller holds r.mu.
func (r *recentCache) find(shard record.Shard, position record.Position) (*chunk, *recentEntry) {
	chunks := r.chunksByShard[shard]
	after := sort.Search(len(chunks), func(i int) bool { return chunks[i].start > position })
	if after == 0 {
		return nil, nil
	}
	c := chunks[after-1]
	if at := c.search(position); at < len(c.entries) && c.entries[at].position == position {
		return c, &c.entries[at]
	}
	return nil, nil
}

// search returns the index of the first entry at or after a position.
func (c *chunk) search(position record.Position) int {
	return sort.Search(len(c.entries), func(i int) bool { return c.entries[i].position >= position })
}

// removeSegment forgets the entries of a segment that was removed or purged.
func (r *recentCache) removeSegment(number int64) {
	r.filling.Lock()
	defer r.filling.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = slices.DeleteFunc(r.pending, func(e recentEntry) bool { return SegmentOf(e.position) == number })
	for _, c := range r.chunks {
		c.entries = slices.Delete(c.entries, c.search(segment.PositionAt(number, 0)), c.search(segment.PositionAt(number+1, 0)))
	}
}
