package kafka

import (
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
)

const (
	// minProduceTimeout and maxProduceTimeout bound the timeout that a client may request. A commit needs a
	// majority of the nodes to sync their disks, so a shorter timeout would often leave the outcome unknown.
	minProduceTimeout = 100 * time.Millisecond
	maxProduceTimeout = 5 * time.Minute
)

// errProduceTimeout is the result of a batch that was neither committed nor rejected in time.
var errProduceTimeout = fmt.Errorf("not committed within the request's timeout, and it may still be: %w", apierr.ErrTimedOut)

// produceTimeout returns the timeout of a Produce request, within the bounds above.
func produceTimeout(timeoutMillis int32) time.Duration {
	return min(max(time.Duration(timeoutMillis)*time.Millisecond, minProduceTimeout), maxProduceTimeout)
}

// A deadlineTimer wakes a connection when a Produce request has reached its deadline. There is one per
// connection. It is set for the earliest deadline. When that request was answered in time, as usual, the
// timer fires without effect and is set for the next deadline. The connection's mutex guards it.
type deadlineTimer struct {
	timer  *time.Timer // nil before the first use
	at     time.Time   // when it fires; zero: it is not set
	expire func()
}

func (t *deadlineTimer) stop() {
	if t.timer != nil {
		t.timer.Stop()
	}
	t.at = time.Time{}
}

// set makes the timer fire at due, unless it fires earlier.
func (t *deadlineTimer) set(due time.Time) {
	if !t.at.IsZero() && !due.Before(t.at) {
		return
	}
	t.at = due
	if t.timer == nil {
		t.timer = time.AfterFunc(time.Until(due), t.expire) // stopped when the connection is closed
		return
	}
	t.timer.Reset(time.Until(due))
}

// setDeadline sets the deadline of a Produce request that was read completely.
func (c *connection) setDeadline(pr *produceResponse) {
	if pr.acks == 0 || pr.undecided.Load() == 1 { // no response is sent, or only the reader has to call finish
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	pr.deadline = pr.readAt.Add(pr.timeout)
	c.produceTimer.set(pr.deadline)
}

// expireProduces makes all responses ready whose deadline has passed.
func (c *connection) expireProduces() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.produceTimer.at = time.Time{}
	if c.closed {
		return
	}
	now := time.Now()
	for _, pr := range c.pending {
		switch {
		case pr.ready || pr.deadline.IsZero():
		case now.Before(pr.deadline):
			c.produceTimer.set(pr.deadline)
		default:
			pr.expired, pr.ready = true, true
		}
	}
	c.changed.Broadcast()
}
