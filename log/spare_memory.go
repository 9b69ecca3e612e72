package log

import (
	"sync"
	"time"
)

const (
	// spareCheckInterval is how often caches that are in use ask for their limit.
	spareCheckInterval = 250 * time.Millisecond
	// cacheAge is how long a cache keeps an entry after it was written, or an extent after it was last read.
	cacheAge = 5 * time.Minute
)

// spareMemory divides one budget (Config.SpareLimit) between the recent cache and the extents beyond
// Config.ReadBytes. Each may take half of it, and whatever the other one leaves unused. A scan of a long
// history therefore never evicts the newest entries, and heavy writes leave room for readers that are behind.
type spareMemory struct {
	log  *Log
	wake chan struct{}
	done sync.WaitGroup

	mu      sync.Mutex // is held while the caches are resized, and guards divided
	divided time.Time
}

// signal wakes the goroutine, because a cache has begun to hold memory or has entries to copy.
func (m *spareMemory) signal() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// run fills the recent cache and resizes both caches until the log closes. No timer runs while they are unused.
func (m *spareMemory) run() {
	recent, extents := m.log.recent, m.log.readAhead
	var check <-chan time.Time
	for {
		select {
		case <-m.wake:
			if check == nil {
				m.divide()
				check = time.After(spareCheckInterval)
			}
			recent.copyPending()
		case <-check:
			m.divide()
			if check = nil; recent.pool.Bytes() > 0 || extents.isInUse() {
				check = time.After(spareCheckInterval)
			}
		case <-m.log.closing:
			recent.resize(0)
			return
		}
	}
}

// refresh divides the budget if the goroutine has not done so lately. It never waits for the goroutine.
func (m *spareMemory) refresh() {
	if m.mu.TryLock() {
		defer m.mu.Unlock()
		if time.Since(m.divided) > 2*spareCheckInterval {
			m.divideLocked()
		}
	}
}

// divide asks for the budget and resizes the caches.
func (m *spareMemory) divide() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.divideLocked()
}

func (m *spareMemory) divideLocked() {
	m.divided = time.Now()
	recent, extents := m.log.recent, m.log.readAhead
	written, read := recent.pool.Bytes(), max(0, extents.pool.Bytes()-extents.floor)
	var budget int64
	if limit := m.log.config.SpareLimit; limit != nil {
		budget = limit(written + read)
	}
	recent.resize(budget - min(read, budget/2))
	extents.resize(budget - min(written, budget/2))
}
