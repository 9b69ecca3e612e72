package framework

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/stack"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/web"
)

const (
	effectPage     = 256 // intents read at once
	minCallBackoff = 200 * time.Millisecond
	maxCallBackoff = 30 * time.Second
)

// A worker makes the pending calls of one effect.
type worker struct {
	*env
	term   *atomic.Pointer[term]
	queues *streamQueues

	effect   Effect
	slots    chan struct{} // one per call in flight
	wait     sync.WaitGroup
	breaker  circuitBreaker
	limiter  *rateLimiter
	failures throttle
	longest  bool         // the last retry was the longest overdue one; used by run's goroutine only
	failing  atomic.Int64 // retries in flight

	backlog  *backlog
	wake     wakeup      // raised when a stream was touched or a slot is free
	rescan   atomic.Bool // any stream may have changed
	retryDue atomic.Bool // time has passed or a retry has ended, so another one may be possible
	nextScan time.Time   // used by run's goroutine only

	others      map[string]bool // streams with a call of another instance; used by run's goroutine only
	othersCalls atomic.Bool     // others is not empty

}

func newWorker(e *env, current *atomic.Pointer[term], queues *streamQueues, effect Effect) *worker {
	effect = effect.withDefaults()
	return &worker{
		env: e, term: current, queues: queues, effect: effect, slots: make(chan struct{}, effect.Concurrency),
		breaker: circuitBreaker{failures: effect.Failures, cooldown: effect.Cooldown},
		limiter: newRateLimiter(effect.Rate, effect.Concurrency, e.now), backlog: newBacklog(), others: map[string]bool{}, wake: make(wakeup, 1),
	}
}

// ErrUndecided is wrapped by the error of a Call that got a response without an outcome. The call is made again later.
// It does not count as a failure of the other side.
var ErrUndecided = errors.New("no outcome yet")

// run makes pending calls whenever something was folded, until ctx ends.
func (w *worker) run(ctx context.Context) {
	defer w.wait.Wait()
	ticker := time.NewTicker(minCallBackoff)
	defer ticker.Stop()
	for {
		if err := w.findCalls(); err != nil {
			w.fail(err)
			return
		}
		w.startCalls(ctx)
		w.othersCalls.Store(len(w.others) > 0)
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		case <-ticker.C:
			w.retryDue.Store(true)
		}
	}
}

// startCalls fills the free slots. First calls go first, and the circuit breaker applies only to
// retries of failed calls, so that failures of some streams do not delay others.
func (w *worker) startCalls(ctx context.Context) {
	for range cap(w.slots) - len(w.slots) {
		// The bound stops calls while the log does not take their outcomes.
		stream, found := w.backlog.next(cap(w.slots) + maxOpenInputs)
		if !found {
			if w.retryDue.Swap(false) {
				retries := w.backlog.due(w.now(), max(1, cap(w.slots)/2))
				retries.trim()
				w.repeat(ctx, retries)
			}
			return
		}
		if !w.begin(ctx, stream, false) {
			return
		}
	}
}

// begin waits for the rate limiter, and starts a stream's call in a free slot if the call is still
// pending. failed says that it is the retry of a failed one. It returns false if the session ends.
func (w *worker) begin(ctx context.Context, stream string, failed bool) bool {
	if ctx.Err() != nil || !w.limiter.wait(ctx) {
		return false
	}
	tx := w.core.Database().Begin()
	defer tx.Discard()
	intent, pending := w.effect.intentOf(tx, stream)
	if err := tx.Err(); err != nil {
		w.fail(err)
		return false
	}
	if !w.isToCall(tx, stream, pending) {
		w.backlog.set(stream, false, time.Time{})
		w.wake.raise()
		return true
	}
	if failed {
		w.failing.Add(1)
	}
	w.slots <- struct{}{}
	isRetry := w.backlog.begin(stream)
	w.wait.Go(func() { w.call(ctx, intent, isRetry, failed) })
	return true
}

// call makes one call and frees its slot.
func (w *worker) call(ctx context.Context, intent Intent, isRetry, failed bool) {
	stack.Grow()
	limited, cancel := context.WithTimeout(ctx, w.effect.Timeout)
	outcome, err := w.attempt(limited, &intent)
	cancel()
	if failed {
		w.failing.Add(-1)
	}
	outage := isOutage(err)
	if !outage || failed {
		w.breaker.report(!outage, w.now())
	}
	<-w.slots
	if err != nil {
		w.counts.callsFailed.Add(1)
		level := slog.LevelDebug
		if !errors.Is(err, ErrUndecided) && w.ctx.Err() == nil && w.failures.allows(err.Error()) {
			level = slog.LevelWarn
		}
		w.logger.Log(ctx, level, "call failed", "service", w.definition.Name, "effect", w.effect.Name, "stream", intent.Stream, "error", err)
		w.endCall(intent.Stream, true, outage)
		return
	}
	if isRetry {
		w.retryDue.Store(true)
	}
	w.wake.raise()
	w.counts.calls.Add(1)
	w.submitOutcome(intent, outcome)
}

// isOutage reports whether an error is a failure of the other side itself and not a rejection of this call. Only
// outages open the circuit breaker.
func isOutage(err error) bool {
	var rejected *web.Problem
	return err != nil && !errors.Is(err, ErrUndecided) && (!errors.As(err, &rejected) || rejected.Status >= http.StatusInternalServerError)
}

// submitOutcome queues the outcome for its stream, which stays busy until the outcome is folded.
func (w *worker) submitOutcome(intent Intent, outcome event.Event) {
	w.queues.enqueue(intent.Stream, task{
		input: w.effect.Input(intent, outcome),
		// An outcome without an event was overtaken by another event. If a call is pending now, it is
		// made after a backoff.
		callback: func(result Result, err error) { w.endCall(intent.Stream, err != nil || !result.Wrote, false) },
	})
}

func (w *worker) endCall(stream string, retry, outage bool) {
	w.backlog.end(stream, retry, outage, w.now())
	w.wake.raise()
}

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
	return wait <= 0 || sleep(ctx, wait) == nil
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
	// Calls are checked at least every minCallBackoff; allow the retries that were due since the last check.
	if earliest := now.Add(-minCallBackoff); c.until.Before(earliest) {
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
