package log

import "time"

const (
	// An extent's hit ratio is the share of its bytes that it has served when it is evicted. If the average is
	// below minHitRatio of hitRatioScale, extents are no longer loaded, except for every probeEvery-th miss,
	// which detects whether this has changed.
	hitRatioScale = 1 << 10
	minHitRatio   = hitRatioScale / 4
	probeEvery    = 16

	// readAheadIdleTimeout is the least time without reads after which the cache releases its memory.
	readAheadIdleTimeout = 10 * time.Second
	// spareBufferBytes is the memory of released frames that is kept for reuse. Responses release as much at once.
	spareBufferBytes = 16 << 20
)

// shouldLoad decides whether to load an extent after a miss. The caller holds a.mu.
func (a *readAheadCache) shouldLoad() bool {
	if a.hitRatio >= minHitRatio {
		return true
	}
	a.misses++
	return a.misses%probeEvery == 0
}

// evictFor evicts extents until memory more bytes fit in the cache. The caller holds a.mu.
func (a *readAheadCache) evictFor(memory int64) bool {
	for a.extents.bytes+memory > a.limit {
		e := a.extents.oldest()
		if e == nil { // all are being loaded
			return false
		}
		if e.batchBytes > 0 {
			a.hitRatio = (a.hitRatio*7 + min(e.bytesServed, e.batchBytes)*hitRatioScale/e.batchBytes) / 8
		}
		a.extents.remove(e)
	}
	return true
}

// releaseIdle empties the cache unless it was used since the last call. The next reader is then not
// judged by the hit ratio of earlier ones.
func (a *readAheadCache) releaseIdle() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.wasRead {
		for e := a.extents.oldest(); e != nil; e = a.extents.oldest() {
			a.extents.remove(e)
		}
		a.pool.Trim()
		a.hitRatio, a.misses = hitRatioScale, 0
	}
	if a.wasRead = false; a.closed || a.loading == 0 && a.pool.Bytes() == 0 { // Responses may still hold frames.
		a.idle = nil
		return
	}
	a.idle.Reset(readAheadIdleTimeout)
}

// memory returns the size of all frames.
func (a *readAheadCache) memory() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.extents.bytes
}
