package auditlog

import (
	"maps"
	"sync"
	"time"
)

const (
	// A user may add shareBytes to a partition at once, and as much again in each sharePeriod. Within
	// the retention of 90 days that is 14 MiB on each node, or half of a partition on nine nodes.
	shareBytes  = 2 << 20
	sharePeriod = 15 * 24 * time.Hour
	// maxShares bounds the shares that are in use. Further users have none.
	maxShares = 100_000
)

// shares keeps one user from filling a partition, whose retention would then delete the records of others.
type shares struct {
	mu       sync.Mutex           // guards what follows
	refilled map[string]time.Time // by principal, when its share is whole again; absent if it is whole
	swept    time.Time            // when whole shares were last removed
}

// take counts a record towards its user's share, and reports whether it fits.
func (s *shares) take(q *queued) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q.at.Sub(s.swept) >= time.Hour {
		s.swept = q.at
		maps.DeleteFunc(s.refilled, func(_ string, at time.Time) bool { return at.Before(q.at) })
	}
	at, known := s.refilled[string(q.key)]
	used := max(0, at.Sub(q.at)) + time.Duration(q.bytes())*(sharePeriod/shareBytes)
	if used > sharePeriod || !known && len(s.refilled) >= maxShares {
		return false
	}
	s.refilled[string(q.key)] = q.at.Add(used)
	return true
}

// withinShare returns w, or its overflow if the record's user has used up its share.
func (w *writer) withinShare(q *queued) *writer {
	if w.shares.take(q) {
		return w
	}
	return w.overflow
}
