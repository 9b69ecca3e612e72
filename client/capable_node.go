package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// ErrOldNode is wrapped by the error of a call that the nodes' release does not support. A new feature
// works only after all nodes are upgraded.
var ErrOldNode = errors.New("a node's release does not support this request; upgrade it")

// A finalError is a failure that another attempt would repeat.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// A throttledError is a rejection that says how long to wait.
type throttledError struct {
	error
	wait time.Duration
}

func (e throttledError) Unwrap() error { return e.error }

// getEvents sends one read across streams to one node.
func (c *Client) getEvents(ctx context.Context, address, target string) (httpResponse, error) {
	got, err := c.sendToCluster(ctx, address, func(ctx context.Context, base string) (*http.Request, error) {
		return http.NewRequestWithContext(ctx, http.MethodGet, base+target, nil)
	})
	if err == nil && got.status != http.StatusOK {
		err = got.eventsError()
	}
	return got, err
}

// eventsError returns the error for a rejected request of onCapableNode.
func (h httpResponse) eventsError() error {
	rejection := h.statusError()
	switch {
	case rejection.Kind == "no-route" || rejection.Kind == "not-acceptable" || rejection.Status == http.StatusMethodNotAllowed:
		return ErrOldNode // The node's own advice would mislead.
	case rejection.Kind == "not-supported": // Another node may know already that all are upgraded.
		return markedError{errors.New(rejection.Error()), ErrOldNode}
	case rejection.Kind == "invalid-cursor":
		return fmt.Errorf("%w: %w", ErrInvalidCursor, rejection)
	case rejection.Kind == lostHistory: // Programs that start again after ErrInvalidCursor do the right thing.
		return markedError{rejection, ErrInvalidCursor}
	case rejection.Status == http.StatusTooManyRequests:
		return throttledError{rejection, h.retryAfter()}
	}
	return rejection
}

// onCapableNode calls attempt with one node after the other, with backoff after each round, until
// it succeeds or fails for good. Unlike doHTTP, it passes over nodes of an older release, and an
// attempt may last for days. Such an attempt calls served once its node has sent a message. A
// positive timeout ends the retries when every node was tried and none has served for that long.
func (c *Client) onCapableNode(ctx context.Context, timeout time.Duration, attempt func(address string, served func()) error) error {
	nodes, first := len(c.config.HTTP), int(c.httpNode.Load())
	backoff, failures, lastServed := minBackoff, 0, time.Now()
	for {
		var roundErr error
		wait, unfit, began := backoff, 0, time.Now()
		for i := range nodes {
			address := c.config.HTTP[(first+i)%nodes]
			served := false
			err := attempt(address, func() { served = true })
			if err == nil {
				return nil
			}
			if failures++; served {
				failures, lastServed = 0, time.Now()
			}
			if isFinal(err, failures, time.Since(lastServed)) || i == nodes-1 && IsUnknownQueue(err) && ctx.Value(probeKey{}) != nil {
				return err
			}
			if !errors.Is(ctx.Err(), context.Canceled) { // The next call also starts with the next node.
				c.httpNode.Store(uint32((first + i + 1) % nodes))
			}
			if throttled, ok := errors.AsType[throttledError](err); ok {
				wait = max(wait, throttled.wait)
			}
			if errors.Is(err, ErrOldNode) || isSetupError(err) {
				unfit++
			}
			if err = fmt.Errorf("%s: %w", address, err); roundErr != nil {
				err = fmt.Errorf("%w; %w", roundErr, err)
			}
			if roundErr = err; ctx.Err() != nil {
				break
			}
		}
		if unfit == nodes {
			return roundErr
		}
		if timeout > 0 && failures >= nodes && time.Since(lastServed) >= timeout {
			return fmt.Errorf("no node has served for %v: %w", timeout, roundErr)
		}
		if lastServed.Sub(began) > maxBackoff { // A connection that lasted is no reason to slow down.
			backoff = minBackoff
		}
		if ctx.Err() == nil {
			c.config.Logger.Warn("no node serves the request; retrying", "error", roundErr)
		}
		if sleep.For(ctx, wait) != nil {
			return fmt.Errorf("%w (%w)", roundErr, context.Cause(ctx))
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

// isFinal reports whether the other nodes would fail in the same way.
func isFinal(err error, attempts int, waited time.Duration) bool {
	if rejection, ok := errors.AsType[*StatusError](err); ok {
		return !rejection.isRetriable(attempts, waited)
	}
	_, final := errors.AsType[finalError](err)
	return final
}
