package calls

import (
	"context"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// A rateLimiter allows rate calls per second, and at most burst at once. Only one goroutine may call wait.
type rateLimiter struct {
	now   func() time.Time
	each  time.Duration // time per call; 0 without a limit
	burst int
	free  time.Time // when the calls so far are within the rate
}

func newRateLimiter(rate, burst int, now func() time.Time) *rateLimiter {
	if rate <= 0 {
		return &rateLimiter{}
	}
	return &rateLimiter{now: now, each: time.Second / time.Duration(rate), burst: burst}
}

// wait blocks until a call is allowed, and returns false if ctx ended first.
func (r *rateLimiter) wait(ctx context.Context) bool {
	if r.each == 0 {
		return true
	}
	now := r.now()
	if earliest := now.Add(-time.Duration(r.burst) * r.each); r.free.Before(earliest) {
		r.free = earliest
	}
	r.free = r.free.Add(r.each)
	wait := r.free.Sub(now)
	return wait <= 0 || sleep.For(ctx, wait) == nil
}

// A circuitBreaker bounds retries of failed calls. It opens after some consecutive failures and then allows one retry
// per cooldown until one succeeds.
type circuitBreaker struct {
	failures int
	cooldown time.Duration

	mu    sync.Mutex // guards inRow, until
	inRow int
	until time.Time // no call before, while it is open
}

func (c *circuitBreaker) allow(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inRow < c.failures {
		return true
	}
	if now.Before(c.until) {
		return false
	}
	// Calls are checked at least every minBackoff; allow the retries that were due since the last check.
	if earliest := now.Add(-minBackoff); c.until.Before(earliest) {
		c.until = earliest
	}
	c.until = c.until.Add(c.cooldown)
	return true
}

func (c *circuitBreaker) report(ok bool, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if ok {
		c.inRow = 0
		return
	}
	if c.inRow++; c.inRow == c.failures {
		c.until = now.Add(c.cooldown)
	}
}

func (c *circuitBreaker) isOpen() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inRow >= c.failures
}
