package access

import (
	"hash/maphash"
	"math"
	"sync"
	"time"
)

const (
	// quotaWindow is how much unused quota clients can save up, and then use at once.
	quotaWindow = 10 * time.Second
	// maxThrottle bounds how long a client has to wait. A changed quota begins anew, so a mistake can be corrected earlier.
	maxThrottle = 24 * time.Hour
	// MaxShortThrottle does for quotas of time and connections, as in Kafka: the client then waits after several requests.
	MaxShortThrottle = time.Second
	// maxSharedThrottle bounds what is remembered of them, and of clients that share a meter.
	maxSharedThrottle = 30 * time.Second
	// maxMeters bounds the clients that are told apart, of which a connection can have many.
	maxMeters = 100_000
	// sweepInterval is how often meters are removed at most.
	sweepInterval = time.Second
)

// Meters know how much of its quota each client has used, whichever way it came. They may be used by any goroutine.
type Meters struct {
	seed  maphash.Seed
	start time.Time

	mu    sync.Mutex // guards what follows
	spent map[uint64]time.Duration
	swept time.Duration
	turns turns
}

// A meter is the time since start at which a client would have used up what it has used, at the rate of its quota. It is stored by a hash
// of the limit with whom it is for: names may be long, and a changed quota begins anew.

// NewMeters returns meters of clients that have used nothing.
func NewMeters() *Meters {
	return &Meters{seed: maphash.MakeSeed(), start: time.Now(), spent: map[uint64]time.Duration{}, turns: turns{at: map[uint64]time.Duration{}}}
}

// Add counts what a client has used, and returns for how long it has to wait until it is within its quota again. Less than nothing
// gives back what was counted too much.
func (m *Meters) Add(limit *Limit, used float64) time.Duration {
	if limit.Type == 0 {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.add(limit, used)
}

// Reserve is Add for a client that is within its quota. For another one it counts nothing, and returns for how long it has to wait.
func (m *Meters) Reserve(limit *Limit, used float64) time.Duration {
	if limit.Type == 0 {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	wait := m.add(limit, 0)
	if wait == 0 {
		m.add(limit, used)
	}
	return wait
}

func (m *Meters) add(limit *Limit, used float64) time.Duration {
	key := maphash.Comparable(m.seed, *limit)
	longest, most := quotaWindow+maxThrottle, maxThrottle
	if limit.Type == RequestPercentage || limit.Type == ConnectionCreationRate {
		longest, most = quotaWindow+maxSharedThrottle, MaxShortThrottle
	}
	now := time.Since(m.start)
	spent, known := m.spent[key]
	if !known && len(m.spent) >= maxMeters && !m.sweep(now) {
		key = uint64(limit.Type) // the others share one
		spent, longest = m.spent[key], quotaWindow+maxSharedThrottle
	}
	spent = max(spent, now)
	if used != 0 {
		took := math.Max(math.Min(used/limit.Value, longest.Seconds()), -longest.Seconds()) // of nothing: as long as possible
		spent = min(spent+time.Duration(took*float64(time.Second)), now+longest)
		m.spent[key] = spent
	}
	return min(max(spent-now-quotaWindow, 0), most)
}

// sweep forgets clients that have nothing to wait for, and reports whether there is room for another one.
func (m *Meters) sweep(now time.Duration) bool {
	if now-m.swept < sweepInterval {
		return false
	}
	m.swept = now
	for key, spent := range m.spent {
		if spent <= now {
			delete(m.spent, key)
		}
	}
	return len(m.spent) < maxMeters
}

// AtOnce returns how much of something a client may get with one request: no more than it could have saved up, and not nothing.
func (l *Limit) AtOnce(most int) int {
	if l.Type == 0 {
		return most
	}
	return max(min(most, int(min(l.Value*quotaWindow.Seconds(), math.MaxInt32))), 1)
}
