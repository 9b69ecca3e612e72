package access

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// ErrStale is wrapped when a node cannot vouch for its users and ACLs. Another node may be able to.
var ErrStale = errors.New("this node cannot confirm that its users and ACLs are current")

const (
	// renewalsPerTerm is high enough for a lease to outlast the election of a controller.
	renewalsPerTerm = 5
	// renewalRetryInterval is the pause after a failed renewal.
	renewalRetryInterval = 100 * time.Millisecond
	// firstRenewals bounds how long a request to a node that has just started waits for the lease,
	// in intervals between renewals.
	firstRenewals = 2
)

// A Lease bounds the age of the rules that a node applies. A node that is cut off from the active
// controller does not learn of revocations, so it may use its rules only for a term after the
// controller last confirmed them. A nil lease never expires.
type Lease struct {
	term    time.Duration
	start   time.Time
	expires atomic.Int64  // nanoseconds after start on the monotonic clock; 0 until the first renewal
	granted chan struct{} // closed after the first renewal
	stop    context.CancelFunc
	running sync.WaitGroup
}

// StartLease returns a lease that renews itself until Close. confirm returns nil once the node has
// every change that was acknowledged before the call.
func StartLease(term time.Duration, confirm func(context.Context) error, logger *slog.Logger) *Lease {
	ctx, stop := context.WithCancel(context.Background())
	l := &Lease{term: term, start: time.Now(), granted: make(chan struct{}), stop: stop}
	l.running.Go(func() { l.renew(ctx, confirm, logger) }) // ends at Close
	return l
}

// Close stops the renewals.
func (l *Lease) Close() error {
	l.stop()
	l.running.Wait()
	return nil
}

func (l *Lease) renew(ctx context.Context, confirm func(context.Context) error, logger *slog.Logger) {
	for reported := false; ctx.Err() == nil; {
		// The term counts from the question, because the response may have been delayed.
		asked := time.Since(l.start)
		attempt, cancel := context.WithTimeout(ctx, l.term/2)
		err := confirm(attempt)
		cancel()
		pause := renewalRetryInterval
		switch {
		case err == nil:
			if l.expires.Swap(int64(asked+l.term)) == 0 {
				close(l.granted)
			}
			if reported {
				logger.Info("users and ACLs are confirmed again")
			}
			pause, reported = asked+l.term/renewalsPerTerm-time.Since(l.start), false
		case !reported && l.expires.Load() != 0 && !l.isValid():
			logger.Warn("users and ACLs may be out of date: clients are sent to other nodes until the controller responds", "error", err)
			reported = true
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

func (l *Lease) isValid() bool { return int64(time.Since(l.start)) < l.expires.Load() }

// IsStarting reports whether requests should wait for the node to learn the users and ACLs. After
// the first term they rely on Check instead, so that a node which was started while it is cut off
// does not keep its clients from trying other nodes. It is always true for a nil lease.
func (l *Lease) IsStarting() bool { return l == nil || time.Since(l.start) < l.term }

// Check returns an error that wraps ErrStale if the lease has expired. It waits only for the first
// renewal, and only during the first term.
func (l *Lease) Check(ctx context.Context) error {
	if l == nil || l.isValid() {
		return nil
	}
	if l.IsStarting() {
		select {
		case <-l.granted:
		case <-time.After(firstRenewals * l.term / renewalsPerTerm):
		case <-ctx.Done():
		}
	}
	if l.isValid() {
		return nil
	}
	return fmt.Errorf("%w: it has not reached the active controller in the last %s", ErrStale, l.term)
}

// CheckLease returns an error that wraps ErrStale if a client's access depends on rules that may be
// out of date. principal is the user of the client's certificate, or Anonymous; it is empty for a
// client that sends a password or a token. Super users with a certificate depend only on the node's
// own configuration, so they can still inspect an isolated node.
func (c *Control) CheckLease(ctx context.Context, principal Principal) error {
	if c == nil || c.Lease == nil || c.Authorizer.isSuper(principal) {
		return nil
	}
	return c.Lease.Check(ctx)
}
