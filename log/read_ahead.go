package log

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"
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
	// readAheadIdleTimeout is the time without reads after which all extents are released.
	readAheadIdleTimeout = 10 * time.Second
	// idleCheckInterval is how exactly that time is measured. A look at the clock would cost as much as a read.
	idleCheckInterval = time.Second
	// maxReadAheadRetries limits how often a reader retries after waiting for another reader's load.
	maxReadAheadRetries = 8

	// If the hit ratio of evicted extents is below minHitRatio of hitRatioScale, extents are no longer loaded,
	// except for every probeEvery-th miss, which detects whether this has changed.
	hitRatioScale = 1 << 10
	minHitRatio   = hitRatioScale / 4
	probeEvery    = 16

	// initialReadAheadBytes is the size of the cache while one consumer reads: enough for partitions that are up to
	// 16 MiB apart, a response, and what is read ahead. New memory is expensive, since the system clears it, so the
	// cache grows only when it would have avoided a read.
	initialReadAheadBytes = 48 << 20
	// spareBufferBytes is the memory of released frames that is kept for reuse. Responses release as much at once.
	spareBufferBytes = 16 << 20
)

// readAheadCache reads ahead of consumers that lag behind the tail cache. Consumers read the log in the order in
// which it was written, and disks are fastest with large reads. The cache is limited by the memory of its frames
// and evicts the least recently used extent. It grows to its limit only if evicted extents are needed again.
//
// Extents contain only checked, durable records. Positions are never reused, so extents never become stale. After
// any error the extent is simply not cached, and readers fall back to Shard.Read.
type readAheadCache struct {
	log               *Log
	limit             int64       // in bytes; 0 disables the cache
	directUnsupported atomic.Bool // the file system does not support direct reads

	mu        sync.Mutex  // guards the fields below and all extents
	pool      *frame.Pool // a separate pool: its frame sizes differ from those of producers
	extents   []*extent   // ascending, including those being loaded
	bytes     int64       // memory of their frames
	size      int64       // that bytes may reach now; at most limit
	evicted   evictionHistory
	clock     int64
	hitRatio  int64 // fraction of evicted data that had been served, of hitRatioScale; a moving average in which each eviction counts for an eighth
	misses    int64 // while hitRatio is low
	loading   int
	wasRead   bool      // since the last check for idleness
	last      time.Time // of the last check that found wasRead set
	idle      *time.Timer
	idleArmed bool // the timer idle is running
	closed    bool
	done      chan struct{} // closed when the last load ends after close

	entryLoaders int // goroutines in loadEntries
}

// An extent is a range of consecutive records of a segment, usually read with one call.
type extent struct {
	start    record.Position
	end      record.Position // of the records; until endKnown is set, of the range being read
	bound    record.Position // end of the segment's durable data
	memory   int64           // of the frame
	prefetch int             // number of extents to load after this one as soon as its end is known
	endKnown bool            // end is final
	loaded   chan struct{}   // closed when the load has succeeded or failed

	frame          *frame.Frame    // holds the data from start on; nil until it is loaded
	commands       []cachedCommand // ascending
	used           int64           // clock value of the last use
	batchBytes     int64           // total size of the batches
	bytesServed    int64           // total bytes served, possibly the same ones repeatedly
	wasUsed        bool            // data was served
	segmentRemoved bool            // the segment was removed during the load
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
		log: l, limit: limit, size: min(limit, initialReadAheadBytes), pool: l.config.Pool.NewSibling(min(limit, spareBufferBytes)),
		hitRatio: hitRatioScale, done: make(chan struct{}),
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
		a.wasRead = true
		e := a.find(pos)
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
			if e, partial := a.addExtent(from, to, bytes, prefetch); e != nil {
				hasLoaded = true
				a.load(e, partial)
			}
		case e.frame == nil:
			a.mu.Unlock()
			<-e.loaded
		default:
			b, f := e.slice(cachedCommand{position: pos, index: run.Index, shard: shard}, run.Start, run.Bytes)
			end, prefetch := e.end, a.markUsed(e)
			a.mu.Unlock()
			if sequential && prefetch > 0 {
				a.prefetch(end, prefetch, partialRecord{})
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
	e := a.find(pos)
	return e != nil && e.frame != nil
}

// peek is get for a reader that neither loads extents nor keeps them in the cache.
func (a *readAheadCache) peek(shard record.Shard, run *index.Run) (b []byte, f *frame.Frame) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e := a.find(run.Position); e != nil && e.frame != nil {
		b, f = e.slice(cachedCommand{position: run.Position, index: run.Index, shard: shard}, run.Start, run.Bytes)
	}
	if f != nil {
		a.log.stats.extentHits.Add(1)
	}
	return b, f
}

// find returns the extent that contains a position or, if it is still being loaded, may contain it. The caller
// holds a.mu.
func (a *readAheadCache) find(pos record.Position) *extent {
	if at := a.after(pos); at > 0 && pos < a.extents[at-1].end {
		return a.extents[at-1]
	}
	return nil
}

// after returns the index of the first extent that starts after a position. The caller holds a.mu.
func (a *readAheadCache) after(pos record.Position) int {
	return sort.Search(len(a.extents), func(i int) bool { return a.extents[i].start > pos })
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

// markUsed records a use of an extent. After the first use it returns the number of extents to load after it. The
// caller holds a.mu.
func (a *readAheadCache) markUsed(e *extent) int {
	a.clock++
	e.used = a.clock
	if e.wasUsed {
		return 0
	}
	e.wasUsed = true
	return a.prefetchCount()
}

// shouldLoad decides whether to load an extent after a miss. The caller holds a.mu.
func (a *readAheadCache) shouldLoad() bool {
	if a.hitRatio >= minHitRatio {
		return true
	}
	a.misses++
	return a.misses%probeEvery == 0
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
// If the end of one is not known yet, its load continues the prefetch. partial is the beginning of the record at
// position at, if the previous extent contains it.
func (a *readAheadCache) prefetch(at record.Position, n int, partial partialRecord) {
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
		if e, overlap := a.addExtent(from, to, extentBytes, n-1); e != nil {
			if overlap.frame == nil && partial.frame != nil && from == at {
				partial.frame.Retain()
				overlap = partial
			}
			go a.load(e, overlap) // ends when the disk responds; close waits for it
		}
		return
	}
}

// promote returns the end of the cached extent that contains a position, and marks it as recently used, since it
// will be needed soon. If the end is not known yet, it returns 0 and requests n more extents after it.
func (a *readAheadCache) promote(from record.Position, n int) (end record.Position, cached bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.find(from)
	if e == nil {
		return 0, false
	}
	a.clock++
	e.used = a.clock
	if !e.endKnown {
		e.prefetch = max(e.prefetch, n)
		return 0, true
	}
	return e.end, true
}

// addExtent adds an extent of some bytes at from, which ends at bound or the next extent at the latest. The
// caller must load it, which enlarges it if its first record does not fit. partial is the
// data at from that the previous extent has read already. It returns nil if another goroutine has added the
// extent, or if the cache has no space.
func (a *readAheadCache) addExtent(from, bound record.Position, bytes, prefetch int) (e *extent, partial partialRecord) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || a.find(from) != nil {
		return nil, partialRecord{}
	}
	end := min(from+record.Position(bytes), bound)
	if next := a.after(from); next < len(a.extents) {
		end = min(end, a.extents[next].start)
	}
	memory := int64(frame.ClassSize(int(end - from)))
	if size := a.evicted.sizeToKeep(from); size > a.size && size <= a.limit {
		a.size = min(size+prefetchExtents*(extentBytes+frame.Prefix), a.limit) // the distance between readers varies as much
		a.hitRatio = hitRatioScale
	}
	if !a.evictFor(memory) {
		return nil, partialRecord{}
	}
	for _, other := range a.extents {
		if other.end == from && other.frame != nil {
			other.frame.Retain()
			partial = partialRecord{frame: other.frame, bytes: other.frame.Bytes()[from-other.start:]}
		}
	}
	e = &extent{start: from, end: end, bound: bound, memory: memory, prefetch: prefetch, loaded: make(chan struct{})}
	a.extents = slices.Insert(a.extents, a.after(from), e)
	a.bytes += memory
	a.loading++
	if !a.idleArmed {
		a.idleArmed = true
		if a.idle == nil {
			a.idle = time.AfterFunc(idleCheckInterval, a.releaseIdle)
		} else {
			a.idle.Reset(idleCheckInterval)
		}
	}
	return e, partial
}

// evictFor evicts extents until memory more bytes fit in the cache. The caller holds a.mu.
func (a *readAheadCache) evictFor(memory int64) bool {
	for a.bytes+memory > a.size {
		var oldest *extent
		for _, e := range a.extents {
			if e.frame != nil && (oldest == nil || e.used < oldest.used) {
				oldest = e
			}
		}
		if oldest == nil { // all are being loaded
			if a.bytes+memory > a.limit {
				return false
			}
			a.size = a.bytes + memory
			break
		}
		a.evicted.add(oldest, a.size)
		if oldest.batchBytes > 0 {
			a.hitRatio = (a.hitRatio*7 + min(oldest.bytesServed, oldest.batchBytes)*hitRatioScale/oldest.batchBytes) / 8
		}
		a.removeExtent(oldest)
	}
	return true
}

// removeExtent removes an extent. Its readers retain the frame themselves. The caller holds a.mu.
func (a *readAheadCache) removeExtent(e *extent) {
	a.bytes -= e.memory
	if e.frame != nil {
		e.frame.Release()
	}
	at := slices.Index(a.extents, e)
	a.extents = slices.Delete(a.extents, at, at+1)
}

// removeExtents removes the matching extents. Those being loaded are removed when they are complete. The caller
// holds a.mu.
func (a *readAheadCache) removeExtents(match func(*extent) bool) {
	for _, e := range slices.Clone(a.extents) {
		switch {
		case !match(e):
		case e.frame == nil:
			e.segmentRemoved = true
		default:
			a.removeExtent(e)
		}
	}
}

// removeSegment removes a segment's extents.
func (a *readAheadCache) removeSegment(number int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.removeExtents(func(e *extent) bool {
		n, _ := segment.SplitPosition(e.start)
		return n == number
	})
}

// releaseIdle releases all memory after a period without reads.
func (a *readAheadCache) releaseIdle() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return
	}
	if a.wasRead {
		a.wasRead, a.last = false, time.Now()
	}
	if time.Since(a.last) >= readAheadIdleTimeout {
		a.removeExtents(func(e *extent) bool { return e.frame != nil })
		a.pool.Trim() // release the spare frames, too
		a.size, a.evicted = min(a.limit, initialReadAheadBytes), evictionHistory{}
		a.hitRatio, a.misses = hitRatioScale, 0
	}
	if a.idleArmed = len(a.extents) > 0 || a.pool.Bytes() > 0; a.idleArmed { // responses may still use frames
		a.idle.Reset(idleCheckInterval)
	}
}

// frame returns memory for an extent of n bytes.
func (a *readAheadCache) frame(n int) *frame.Frame {
	a.mu.Lock()
	pool := a.pool
	a.mu.Unlock()
	return pool.Get(n)
}

// memory returns the size of all frames.
func (a *readAheadCache) memory() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.bytes
}

// close releases all extents and waits for the current loads, unless the disk hangs.
func (a *readAheadCache) close() {
	a.mu.Lock()
	a.closed = true
	if a.idle != nil {
		a.idle.Stop()
	}
	a.removeExtents(func(*extent) bool { return true })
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
