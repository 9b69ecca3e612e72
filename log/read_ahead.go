package log

import (
	"container/list"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

const (
	// extentBytes is the size of an extent; with the frame's prefix it takes 1 MiB.
	extentBytes = 1<<20 - frame.Prefix
	// prefetchExtents is the number of extents to read ahead.
	prefetchExtents = 12
	// maxReadAheadRetries limits how often a reader retries after waiting for another reader's load.
	maxReadAheadRetries = 8
)

// readAheadCache reads ahead of consumers that lag behind the tail cache. Consumers read the log in the order in
// which it was written, and disks are fastest with large reads. Extents are read through the page cache, so
// this cache only has to hold what its readers are about to use, and evicts the least recently used extent.
//
// Extents contain only checked, durable records. Positions are never reused, so only a purge or a removal makes an
// extent stale. After any error the extent is simply not cached, and readers fall back to Shard.Read.
type readAheadCache struct {
	log   *Log
	limit int64       // for extents.bytes; 0 disables the cache
	pool  *frame.Pool // a separate pool: its frame sizes differ from those of producers

	mu       sync.Mutex // guards the fields below and all extents
	extents  extentTable
	hitRatio int64       // of hitRatioScale; a moving average in which each evicted extent counts for an eighth
	misses   int64       // while hitRatio is low
	wasRead  bool        // since idle was last set
	idle     *time.Timer // runs while the pool has memory, and is nil otherwise
	loading  int
	closed   bool
	done     chan struct{} // closed when the last load ends after close

	entryLoaders int // goroutines in loadEntries
}

// An extent is a range of consecutive records of a segment, usually read with one call.
type extent struct {
	start    record.Position
	end      record.Position // of the records; until it is loaded, of the range being read
	bound    record.Position // end of the segment's durable data
	memory   int64           // of the frame
	prefetch int             // number of extents to load after this one
	loaded   chan struct{}   // closed when the load has succeeded or failed

	frame       *frame.Frame    // holds the data from start on; nil until it is loaded
	commands    []cachedCommand // ascending
	use         *list.Element   // in extentTable.byUse; nil until it is loaded
	batchBytes  int64           // total size of the batches
	bytesServed int64           // total bytes served, possibly the same ones repeatedly
	wasUsed     bool            // data was served
	isStale     bool            // its segment was removed or purged
}

// A cachedCommand locates a command in an extent.
type cachedCommand struct {
	position record.Position
	index    record.Index
	shard    record.Shard
	body     uint32 // size of its batches
}

func newReadAheadCache(l *Log, limit int64) *readAheadCache {
	limit = max(limit, 0)
	return &readAheadCache{
		log: l, limit: limit, pool: l.config.Pool.NewSibling(min(limit, spareBufferBytes)),
		extents: extentTable{bySegment: map[int64][]*extent{}}, hitRatio: hitRatioScale, done: make(chan struct{}),
	}
}

// get returns the batches of a run and the retained frame. It loads their entry, or waits for another reader's
// load. For a sequential reader it also loads the log after the entry. It returns nil if the batches must be read
// without the cache.
func (a *readAheadCache) get(shard record.Shard, run *index.Run, sequential bool) ([]byte, *frame.Frame) {
	pos, hasLoaded := run.Position, false
	for range maxReadAheadRetries {
		a.mu.Lock()
		if a.limit == 0 || a.closed {
			a.mu.Unlock()
			return nil, nil
		}
		e := a.extents.find(pos)
		switch {
		case e == nil && (hasLoaded || !a.shouldLoad()):
			a.mu.Unlock()
			return nil, nil
		case e == nil:
			bytes, prefetch := segment.Align, 0
			if sequential {
				bytes, prefetch = extentBytes, a.prefetchCount()
			}
			a.mu.Unlock()
			from, to := a.log.writer.nextReadable(pos)
			if from != pos {
				return nil, nil
			}
			if e := a.addExtent(from, to, bytes, prefetch); e != nil {
				hasLoaded = true
				a.load(e)
			}
		case e.frame == nil:
			a.mu.Unlock()
			<-e.loaded
		default:
			b, f := e.slice(cachedCommand{position: pos, index: run.Index, shard: shard}, run.Start, run.Bytes)
			a.touch(e)
			end, prefetch, wasUsed := e.end, a.prefetchCount(), e.wasUsed
			e.wasUsed = true
			a.mu.Unlock()
			if sequential && !wasUsed {
				a.prefetch(end, prefetch)
			}
			if f != nil {
				a.log.stats.extentHits.Add(1)
			}
			return b, f
		}
	}
	return nil, nil
}

// has reports whether a loaded extent contains a position.
func (a *readAheadCache) has(pos record.Position) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.extents.find(pos)
	return e != nil && e.frame != nil
}

// peek is get for a reader that loads no extents.
func (a *readAheadCache) peek(shard record.Shard, run *index.Run) (b []byte, f *frame.Frame) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e := a.extents.find(run.Position); e != nil && e.frame != nil {
		b, f = e.slice(cachedCommand{position: run.Position, index: run.Index, shard: shard}, run.Start, run.Bytes)
		a.touch(e)
	}
	if f != nil {
		a.log.stats.extentHits.Add(1)
	}
	return b, f
}

// slice returns a part of a command's batches and the retained frame, or nil if the extent does not contain the
// command. The caller holds a.mu.
func (e *extent) slice(command cachedCommand, start, bytes uint32) ([]byte, *frame.Frame) {
	at, found := slices.BinarySearchFunc(e.commands, command.position, func(p cachedCommand, pos record.Position) int { return int(p.position - pos) })
	if !found {
		return nil, nil
	}
	p := &e.commands[at]
	if p.index != command.index || p.shard != command.shard || uint64(start)+uint64(bytes) > uint64(p.body) {
		return nil, nil
	}
	from := int(p.position-e.start) + segment.HeaderBytes + int(start)
	batches := e.frame.Bytes()[from : from+int(bytes) : from+int(bytes)]
	if isPurged(batches) {
		return nil, nil
	}
	e.bytesServed += int64(bytes)
	e.frame.Retain()
	return batches, e.frame
}

// touch puts off the eviction of an extent. The caller holds a.mu.
func (a *readAheadCache) touch(e *extent) {
	if a.wasRead = true; e.use != nil {
		a.extents.byUse.MoveToBack(e.use)
	}
}

// prefetchCount returns the number of extents to read ahead: none if they would evict each other before they are
// used. The caller holds a.mu.
func (a *readAheadCache) prefetchCount() int {
	if a.hitRatio < minHitRatio {
		return 0
	}
	return int(min(prefetchExtents, a.limit/(extentBytes+frame.Prefix)-1))
}

// prefetch loads up to n extents from a position on, up to the start of the tail cache. It skips cached extents.
// If one is still being loaded, its load continues the prefetch.
func (a *readAheadCache) prefetch(at record.Position, n int) {
	for ; n > 0; n-- {
		from, to := a.log.writer.nextReadable(at)
		if from == 0 || from >= a.log.tail.startPosition() {
			return
		}
		end, cached := a.promote(from, n-1)
		switch {
		case cached && end == 0:
			return
		case cached:
			at = end
			continue
		}
		if e := a.addExtent(from, to, extentBytes, n-1); e != nil {
			go a.load(e) // ends when the disk responds; close waits for it
		}
		return
	}
}

// promote returns the end of the cached extent that contains a position, and marks it as recently used, since it
// will be needed soon. If the end is not known yet, it returns 0 and requests n more extents after it.
func (a *readAheadCache) promote(from record.Position, n int) (end record.Position, cached bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.extents.find(from)
	if e == nil {
		return 0, false
	}
	a.touch(e)
	if e.frame == nil {
		e.prefetch = max(e.prefetch, n)
		return 0, true
	}
	return e.end, true
}

// addExtent adds an extent of some bytes at from, which ends at bound or the next extent at the latest. The
// caller must load it, which enlarges it if its first record does not fit. It returns nil if another goroutine
// has added the extent, or if the cache has no space.
func (a *readAheadCache) addExtent(from, bound record.Position, bytes, prefetch int) *extent {
	a.mu.Lock()
	defer a.mu.Unlock()
	existing, next := a.extents.around(from)
	if a.closed || existing != nil {
		return nil
	}
	end := min(from+record.Position(bytes), bound)
	if next != nil {
		end = min(end, next.start)
	}
	memory := int64(frame.ClassSize(int(end - from)))
	if !a.evictFor(memory) {
		return nil
	}
	if a.wasRead = true; a.idle == nil {
		a.idle = time.AfterFunc(readAheadIdleTimeout, a.releaseIdle)
	}
	e := &extent{start: from, end: end, bound: bound, memory: memory, prefetch: prefetch, loaded: make(chan struct{})}
	a.extents.add(e)
	a.loading++
	return e
}

// removeSegment removes a segment's extents.
func (a *readAheadCache) removeSegment(number int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.extents.removeSegment(number)
}

// close releases all extents and waits for the current loads, unless the disk hangs.
func (a *readAheadCache) close() {
	a.mu.Lock()
	if a.closed = true; a.idle != nil {
		a.idle.Stop()
	}
	for number := range a.extents.bySegment {
		a.extents.removeSegment(number)
	}
	loading := a.loading
	a.mu.Unlock()
	if loading == 0 || a.log.writer.watchdog.hasFired() {
		return
	}
	timeout := time.NewTimer(a.log.config.HangTimeout)
	defer timeout.Stop()
	select {
	case <-a.done:
	case <-timeout.C: // the loads end when the disk responds
	}
}
