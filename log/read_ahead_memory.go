package log

import (
	"time"

	"github.com/stela-db/stela/log/record"
)

const (
	// A new extent is on trial until trialBytes of newer ones have been loaded, or until it is evicted. The share
	// that it has served by then is its hit ratio, and it stays only if that reaches minHitRatio.
	trialBytes = defaultReadBytes
	// trialTimeout is the time without misses after which earlier trials say nothing about the next reader.
	trialTimeout = 10 * time.Second

	// If the average hit ratio is below minHitRatio of hitRatioScale, extents are no longer loaded,
	// except for every probeEvery-th miss, which detects whether this has changed.
	hitRatioScale = 1 << 10
	minHitRatio   = hitRatioScale / 4
	probeEvery    = 16

	// spareBufferBytes is the memory of released frames that is kept for reuse. Responses release as much at once.
	spareBufferBytes = 16 << 20
)

// CanReadWidely reports whether extents that are loaded mostly for later readers would be kept for them.
// They may take unused memory, or replace an extent that has served at least half of its bytes. Reading
// widely thus stops by itself if the other readers do not come, or are further behind than the memory reaches.
func (l *Log) CanReadWidely() bool {
	l.spare.refresh()
	a := l.readAhead
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.hitRatio < minHitRatio {
		return false
	}
	oldest := a.extents.oldest()
	return a.limit-a.extents.bytes >= 2*ReadAheadBytes || oldest != nil && 2*oldest.bytesServed >= oldest.batchBytes
}

// KeepForOthers exempts the extent at a position from its trial, because it was read widely.
func (l *Log) KeepForOthers(pos record.Position) {
	a := l.readAhead
	a.mu.Lock()
	defer a.mu.Unlock()
	if e := a.extents.find(pos); e != nil {
		e.isOnTrial = false
	}
}

// beginTrial adds a loaded extent to those on trial, and ends the oldest trials. The caller holds a.mu.
func (a *readAheadCache) beginTrial(e *extent) {
	e.isOnTrial, a.missedAt = true, a.now
	a.trials, a.trialMemory = append(a.trials, e), a.trialMemory+e.memory
	for a.trialMemory > trialBytes {
		oldest := a.trials[0]
		a.trials, a.trialMemory = a.trials[1:], a.trialMemory-oldest.memory
		if !a.endTrial(oldest) {
			a.extents.remove(oldest)
		}
	}
}

// endTrial adds an extent's hit ratio to the average, and reports whether it was worth loading. An extent that is
// not on trial counts as worth it. The caller holds a.mu.
func (a *readAheadCache) endTrial(e *extent) bool {
	wasOnTrial := e.isOnTrial
	if e.isOnTrial = false; !wasOnTrial || e.batchBytes == 0 {
		return true
	}
	ratio := min(e.bytesServed, e.batchBytes) * hitRatioScale / e.batchBytes
	a.hitRatio = (a.hitRatio*7 + ratio) / 8
	return ratio >= minHitRatio
}

// shouldLoad decides whether to load an extent after a miss. The caller holds a.mu.
func (a *readAheadCache) shouldLoad() bool {
	if a.hitRatio >= minHitRatio {
		return true
	}
	a.misses, a.missedAt = a.misses+1, a.now
	return a.misses%probeEvery == 0
}

// evictFor evicts extents until memory more bytes fit in the cache. The caller holds a.mu.
func (a *readAheadCache) evictFor(memory int64) bool {
	for a.extents.bytes+memory > a.limit {
		oldest := a.extents.oldest()
		if oldest == nil { // all are being loaded
			return false
		}
		a.endTrial(oldest)
		a.extents.remove(oldest)
	}
	return true
}

// resize lets the cache take some spare memory beyond its floor, and evicts the extents that are too old or
// do not fit. Evicted extents count until the responses that refer to them are sent, so slow consumers cannot
// make the cache take more spare memory than it was given.
func (a *readAheadCache) resize(spare int64) {
	if a.floor == 0 {
		return
	}
	a.mu.Lock()
	evicted := max(0, a.pool.Bytes()-a.pool.IdleBytes()-a.extents.bytes)
	a.limit, a.now = a.floor+max(0, spare-evicted), time.Now()
	for e := a.extents.oldest(); e != nil && (a.extents.bytes > a.limit || a.now.Sub(e.usedAt) > cacheAge); e = a.extents.oldest() {
		a.extents.remove(e)
	}
	if a.now.Sub(a.missedAt) > trialTimeout || a.extents.bytes == 0 {
		for _, e := range a.trials {
			e.isOnTrial = false
		}
		a.trials, a.trialMemory, a.hitRatio, a.misses = nil, 0, hitRatioScale, 0
	}
	mustTrim := a.extents.bytes == 0 || a.pool.Bytes() > a.limit+spareBufferBytes
	a.mu.Unlock()
	if mustTrim {
		a.pool.Trim()
	}
}

// isInUse reports whether the cache holds memory, or is about to.
func (a *readAheadCache) isInUse() bool { return a.memory() > 0 || a.pool.Bytes() > 0 }

// memory returns the size of all frames.
func (a *readAheadCache) memory() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.extents.bytes
}
