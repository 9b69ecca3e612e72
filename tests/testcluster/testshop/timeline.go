package testshop

import (
	"slices"
	"sync"
	"testing"
	"time"
)

// A Timeline notes when numbered writes were first sent and when they were acknowledged, which decides
// whether a backup's point has them. The zero value is ready for concurrent use.
type Timeline struct {
	mu                 sync.Mutex // guards the maps
	sent, acknowledged map[int]time.Time
}

// Sending must be called before a write is sent. Only the first call for a write counts.
func (l *Timeline) Sending(n int) { l.note(&l.sent, n) }

// Acknowledged must be called after a write has succeeded.
func (l *Timeline) Acknowledged(n int) { l.note(&l.acknowledged, n) }

func (l *Timeline) note(times *map[int]time.Time, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if *times == nil {
		*times = map[int]time.Time{}
	}
	if _, known := (*times)[n]; !known {
		(*times)[n] = time.Now()
	}
}

// Count returns the number of writes that were both sent and acknowledged after a time.
func (l *Timeline) Count(after time.Time) (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for n := range l.acknowledged {
		if l.sent[n].After(after) {
			count++
		}
	}
	return count
}

// CheckPoint checks that the writes found in a restore include all that were acknowledged before its
// point, and none that were first sent after it.
func (l *Timeline) CheckPoint(t testing.TB, what string, point time.Time, found map[int]bool) {
	t.Helper()
	lost := l.Count(point)
	l.mu.Lock()
	defer l.mu.Unlock()
	var missing, extra []int
	required := 0
	for n, at := range l.acknowledged {
		if at.Before(point) {
			if required++; !found[n] {
				missing = append(missing, n)
			}
		}
	}
	for n := range found {
		if at, sent := l.sent[n]; !sent || at.Truncate(time.Millisecond).After(point) { // A point has only milliseconds.
			extra = append(extra, n)
		}
	}
	t.Logf("%s: %d restored, %d acknowledged before the point, %d after it", what, len(found), required, lost)
	if len(missing)+len(extra) > 0 || required == 0 {
		slices.Sort(missing)
		slices.Sort(extra)
		t.Errorf("%s: of %d writes before the point, %v are missing; %v are from after it", what, required, missing, extra)
	}
}
