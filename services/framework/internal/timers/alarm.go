package timers

import (
	"sync"
	"time"
)

// scanPeriod is the longest time between two scans.
const scanPeriod = 30 * time.Second

// An alarm holds the time at which the timers must be scanned next.
type alarm struct {
	wake chan struct{} // has an element after an advance

	mu sync.Mutex // guards at
	at time.Time
}

// advance moves the alarm to an earlier time. The zero time asks for a scan at once.
func (a *alarm) advance(to time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if to.Before(a.at) {
		a.at = to
		select {
		case a.wake <- struct{}{}:
		default:
		}
	}
}

// remaining returns the time until the alarm. If that is over, it sets the next one.
func (a *alarm) remaining(now time.Time) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	wait := a.at.Sub(now)
	if wait > scanPeriod { // The clock was set back.
		wait = 0
	}
	if wait <= 0 {
		a.at = now.Add(scanPeriod).Round(0) // Timers follow the wall clock.
	}
	return wait
}
