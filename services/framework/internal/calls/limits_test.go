package calls

import (
	"context"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestCircuit(t *testing.T) {
	c := circuitBreaker{failures: 2, cooldown: time.Second}
	now := time.Unix(0, 0)
	c.report(false, now)
	if !c.allow(now) || c.isOpen() {
		t.Fatal("open after one failure")
	}
	c.report(false, now)
	if c.allow(now) || !c.isOpen() {
		t.Fatal("closed after two failures")
	}
	now = now.Add(time.Second)
	if !c.allow(now) || c.allow(now) {
		t.Fatal("after the cooldown one call tries, and one alone")
	}
	c.report(false, now)
	if c.allow(now) {
		t.Fatal("the try failed and more are let through")
	}
	now = now.Add(time.Second)
	if !c.allow(now) {
		t.Fatal("no second try")
	}
	c.report(true, now)
	first, second := c.allow(now), c.allow(now)
	if !first || !second || c.isOpen() {
		t.Fatal("still open after a success")
	}
}

func TestBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newRateLimiter(100, 10, time.Now)
		start := time.Now()
		for range 10 {
			b.wait(t.Context())
		}
		if passed := time.Since(start); passed > 0 {
			t.Errorf("a burst of ten took %v", passed)
		}
		for range 100 {
			b.wait(t.Context())
		}
		if passed := time.Since(start); passed < 990*time.Millisecond || passed > 1010*time.Millisecond {
			t.Errorf("a hundred more took %v", passed)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if b.wait(ctx) {
			t.Error("a cancelled wait let a call through")
		}
	})
}
