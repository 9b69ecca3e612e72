package framework

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/web"
)

const (
	effectPage     = 256 // intents read in one transaction
	minCallBackoff = 200 * time.Millisecond
	maxCallBackoff = 30 * time.Second
)

// A worker makes the pending calls of one effect.
type worker struct {
	session *session
	effect  Effect
	slots   chan struct{} // one per call in flight
	wait    sync.WaitGroup
	breaker circuitBreaker
	limiter *rateLimiter
	longest bool         // the last retry was the longest overdue one; used by run's goroutine only
	failing atomic.Int64 // retries in flight

	mu      sync.Mutex // guards rounds, busy, retries
	rounds  int64
	busy    map[string]bool      // streams with a call in flight
	retries map[string]retryTime // streams whose last call had no outcome
}

func newWorker(s *session, effect Effect) *worker {
	effect = effect.withDefaults()
	return &worker{
		session: s, effect: effect, slots: make(chan struct{}, effect.Concurrency),
		breaker: circuitBreaker{failures: effect.Failures, cooldown: effect.Cooldown},
		limiter: newRateLimiter(effect.Rate, effect.Concurrency, s.now), busy: map[string]bool{}, retries: map[string]retryTime{},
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
		_, changed := w.session.folded.current()
		w.startPendingCalls(ctx)
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-ticker.C:
		}
	}
}

// startPendingCalls starts a call for each pending intent that has none in flight, within the limits of rate and slots.
// First calls go first, and the circuit breaker applies only to retries of failed calls, so that failures of some
// streams do not delay others.
func (w *worker) startPendingCalls(ctx context.Context) {
	w.mu.Lock()
	w.rounds++
	w.mu.Unlock()
	retries := repeats{limit: max(1, cap(w.slots)/2)}
	complete := w.startPending(ctx, &retries)
	w.repeat(ctx, retries)
	if complete {
		w.dropStaleRetries()
	}
}

// startPending goes through all pending intents, makes the first calls and collects the retries that are due. It
// reports whether it reached the end.
func (w *worker) startPending(ctx context.Context, retries *repeats) bool {
	for after := ""; ctx.Err() == nil; {
		tx := w.session.core.Database().Begin()
		page := w.effect.Pending(tx, after, effectPage)
		err := tx.Err()
		tx.Discard()
		if err != nil {
			w.session.fail(err)
			return false
		}
		for _, intent := range page {
			after = intent.Stream
			retry, due := w.isDue(intent.Stream)
			if !due {
				continue
			}
			if !w.session.core.mayCall(intent.Stream) {
				continue
			}
			if retry.backoff > 0 {
				retries.add(intent, retry)
			} else if !w.begin(ctx, intent, false) {
				return false
			}
		}
		retries.trim()
		if len(page) < effectPage {
			return true
		}
	}
	return false
}

// isDue reports whether a stream's call may be made now, and the state of its retries.
func (w *worker) isDue(stream string) (retryTime, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	retry, waiting := w.retries[stream]
	if waiting {
		retry.lastRound = w.rounds
		w.retries[stream] = retry
	}
	return retry, !w.busy[stream] && (!waiting || !w.session.now().Before(retry.at))
}

// dropStaleRetries drops the backoffs of streams that a complete round did not find pending.
func (w *worker) dropStaleRetries() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for stream, retry := range w.retries {
		if retry.lastRound != w.rounds && !w.busy[stream] {
			delete(w.retries, stream)
		}
	}
}

// begin waits for a slot and for the rate limiter, and starts a call. failed says that it is the retry of a failed one.
// It returns false if ctx ended first.
func (w *worker) begin(ctx context.Context, intent Intent, failed bool) bool {
	select {
	case w.slots <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	if !w.limiter.wait(ctx) {
		<-w.slots
		return false
	}
	w.start(ctx, intent, failed)
	return true
}

// start makes one call in a goroutine of its own, which ends with the call or with ctx.
func (w *worker) start(ctx context.Context, intent Intent, failed bool) {
	if failed {
		w.failing.Add(1)
	}
	w.mu.Lock()
	w.busy[intent.Stream] = true
	w.mu.Unlock()
	w.wait.Go(func() {
		defer func() { <-w.slots }()
		callCtx, cancel := context.WithTimeout(ctx, w.effect.Timeout)
		outcome, err := w.effect.Call(callCtx, intent)
		cancel()
		if failed {
			w.failing.Add(-1)
		}
		outage := isOutage(err)
		if !outage || failed {
			w.breaker.report(!outage, w.session.now())
		}
		if err != nil {
			w.session.counts.callsFailed.Add(1)
			w.session.logger.Debug("call failed", "effect", w.effect.Name, "stream", intent.Stream, "error", err)
			w.endCall(intent.Stream, true, outage)
			return
		}
		w.session.counts.calls.Add(1)
		w.submitOutcome(intent, outcome)
	})
}

// isOutage reports whether an error is a failure of the other side itself and not a rejection of this call. Only
// outages open the circuit breaker.
func isOutage(err error) bool {
	var rejected *web.Problem
	return err != nil && !errors.Is(err, ErrUndecided) && (!errors.As(err, &rejected) || rejected.Status >= http.StatusInternalServerError)
}

// submitOutcome queues the outcome for its stream and waits until it is in the state, so that the next round does not
// find the call pending.
func (w *worker) submitOutcome(intent Intent, outcome event.Event) {
	in := intent.Cause
	in.Topic, in.Partition, in.Offset, in.Version = "", -1, -1, -1
	in.Stream, in.Type, in.Data = intent.Stream, outcome.EventType(), outcome
	finished := make(chan bool, 1)
	w.session.queues.enqueue(intent.Stream, task{
		input:    Input{StoredEvent: in, Outcome: !w.effect.ownIDs},
		callback: func(result Result, err error) { finished <- err != nil || !result.Wrote },
	})
	// An outcome without an event was overtaken by another event. If a call is pending now, it is made after a backoff.
	w.endCall(intent.Stream, <-finished, false)
}

func (w *worker) endCall(stream string, retry, outage bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.busy, stream)
	if !retry {
		delete(w.retries, stream)
		return
	}
	next := w.retries[stream]
	next.outage = outage
	next.lastRound = w.rounds // the current round may have skipped the stream while it was busy
	next.backoff = min(max(2*next.backoff, minCallBackoff), maxCallBackoff)
	next.at = w.session.now().Add(next.backoff)
	w.retries[stream] = next
}

// A rateLimiter allows rate calls per second, and at most burst at once. Only one goroutine may call wait.
type rateLimiter struct {
	now   func() time.Time
	each  time.Duration // time per call
	burst int
	free  time.Time // when the calls so far are within the rate
}

func newRateLimiter(rate, burst int, now func() time.Time) *rateLimiter {
	return &rateLimiter{now: now, each: time.Second / time.Duration(rate), burst: burst}
}

// wait blocks until a call is allowed, and returns false if ctx ended first.
func (r *rateLimiter) wait(ctx context.Context) bool {
	now := r.now()
	if earliest := now.Add(-time.Duration(r.burst) * r.each); r.free.Before(earliest) {
		r.free = earliest
	}
	r.free = r.free.Add(r.each)
	wait := r.free.Sub(now)
	if wait <= 0 {
		return true
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(wait):
		return true
	}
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
