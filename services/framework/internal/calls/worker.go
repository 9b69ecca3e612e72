package calls

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// scanPeriod is the time between two scans of all calls. A scan also steps over every deleted row that
	// Pebble has not compacted yet, so it is too slow for each fold.
	scanPeriod = 30 * time.Second
	// maxUndecided stops first attempts while the log does not take the responses.
	maxUndecided = 1024
	// storeWait is how long a stop waits for the log after the last attempt has ended.
	storeWait = 3 * time.Second
	// handoverSlack is the time that a former owner gets to store the response to its last attempt.
	handoverSlack = time.Second
)

// Config has the limits of framework.Effect, with their defaults filled in.
type Config struct {
	Name                           string
	Concurrency, Rate, Failures    int
	Timeout, Cooldown, GiveUpAfter time.Duration
	Now                            func() time.Time
}

// A Worker makes the pending calls of one name. Its methods may be called concurrently.
type Worker struct {
	config  Config
	service Service
	now     func() time.Time
	backlog *backlog
	breaker circuitBreaker

	slots    chan struct{}  // has one element for each attempt in flight
	failing  atomic.Int64   // those of them that follow an outage
	isDown   atomic.Bool    // The last attempt has met an outage.
	attempts sync.WaitGroup // ends with the attempts
	steps    sync.WaitGroup // ends when their results are in the log too

	wake     chan struct{} // has an element after a stream was touched or a slot was freed
	rescan   atomic.Bool   // Any stream may have changed, or changed its owner.
	released atomic.Bool   // Any stream may have changed, but has kept its owner.
	retryDue atomic.Bool   // Time has passed or a retry has ended, so another one may be possible.

	stopping  context.Context // ends when no further step may start
	stop      context.CancelFunc
	isRunning atomic.Bool
	stopped   chan struct{} // closed when Run has started its last step

	// Only the goroutine of Run uses these.
	limiter  *rateLimiter
	nextScan time.Time
	ownedAt  time.Time // when the owners have last changed
	round    round
	roundAt  time.Time
	longest  bool // The last retry after an outage was the longest overdue one.
	wasRetry bool // The last step was a retry.
}

// NewWorker returns a worker that does nothing until Run.
func NewWorker(config Config, service Service) *Worker {
	w := &Worker{
		config: config, service: service, now: config.Now, backlog: newBacklog(config.GiveUpAfter, config.Timeout+handoverSlack),
		breaker: circuitBreaker{failures: config.Failures, cooldown: config.Cooldown},
		slots:   make(chan struct{}, config.Concurrency), wake: make(chan struct{}, 1), stopped: make(chan struct{}),
		limiter: newRateLimiter(config.Rate, config.Concurrency, config.Now),
	}
	w.stopping, w.stop = context.WithCancel(context.Background())
	w.rescan.Store(true)
	return w
}

// Run makes calls until Finish is called, ctx ends or the state cannot be read. Only the end of ctx aborts attempts.
func (w *Worker) Run(ctx context.Context) error {
	w.isRunning.Store(true)
	defer w.steps.Wait()
	defer close(w.stopped)
	defer context.AfterFunc(ctx, w.stop)()
	ticker := time.NewTicker(minBackoff)
	defer ticker.Stop()
	for w.stopping.Err() == nil {
		if err := w.findCalls(); err != nil {
			return err
		}
		if err := w.startSteps(ctx); err != nil {
			return err
		}
		select {
		case <-w.stopping.Done():
		case <-w.wake:
		case <-ticker.C:
			w.retryDue.Store(true)
		}
	}
	return nil
}

// Finish starts no further attempt, and waits until those in flight have ended and the log has their results.
// It does not wait long for a log that takes none.
func (w *Worker) Finish() {
	if w.stop(); !w.isRunning.Load() {
		return
	}
	<-w.stopped
	w.attempts.Wait()
	stored := make(chan struct{})
	go func() { // It ends with Run at the latest.
		w.steps.Wait()
		close(stored)
	}()
	select {
	case <-stored:
	case <-time.After(storeWait):
	}
}

// Touch says that a fold has changed these streams.
func (w *Worker) Touch(streams []string) {
	w.backlog.touch(streams)
	w.raise()
}

// TouchAll says that any stream may have changed, or may have another owner.
func (w *Worker) TouchAll() {
	w.rescan.Store(true)
	w.raise()
}

// TouchReleased says that parked records were dropped or replayed. That may change any stream, but no owner.
func (w *Worker) TouchReleased() {
	w.released.Store(true)
	w.raise()
}

// Retry ends the pause before a call's next attempt, or before the next run of its handler. Only the limits of
// concurrency and rate still apply. It reports whether the call is next in one of this instance's streams.
func (w *Worker) Retry(stream, key string) bool {
	defer w.raise()
	defer w.retryDue.Store(true)
	return w.backlog.hasten(stream, key)
}

// WaitsForOthers reports whether another instance has a call to make.
func (w *Worker) WaitsForOthers() bool { return w.backlog.hasOthers() }

func (w *Worker) raise() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// findCalls brings the backlog up to date with the state.
func (w *Worker) findCalls() error {
	touched, now, started := w.backlog.takeTouched(), w.now(), time.Now()
	mayBeOld, released := w.rescan.Swap(false), w.released.Swap(false)
	if mayBeOld {
		w.ownedAt = now
	}
	if !mayBeOld && !released && started.Before(w.nextScan) {
		if len(touched) == 0 {
			return nil
		}
		return w.service.Read(touched, func(c *Call) { w.backlog.update(c, false, now) })
	}
	gone := w.backlog.known()
	err := w.service.Read(nil, func(c *Call) {
		delete(gone, c.Stream)
		// A former owner may have made a call whose start was parked here, but none that has started since.
		w.backlog.update(c, mayBeOld || released && c.Started.Before(w.ownedAt), now)
	})
	for stream := range gone {
		w.backlog.update(&Call{Stream: stream}, false, now)
	}
	w.nextScan = started.Add(scanPeriod)
	return err
}

// startSteps fills the free slots. First attempts and retries take turns, so that neither waits for a backlog of the other.
func (w *Worker) startSteps(ctx context.Context) error {
	for range cap(w.slots) - len(w.slots) {
		next, wasOutage := w.backlog.next(cap(w.slots)+maxUndecided, w.now()), false
		var retry *item
		if next == nil || !w.wasRetry {
			retry, wasOutage = w.nextRetry(next != nil)
		}
		next, w.wasRetry = cmp.Or(retry, next), retry != nil
		if next == nil || w.stopping.Err() != nil {
			return nil //nolint:nilerr // A worker that stops begins no attempts, which is no failure.
		}
		if err := w.begin(ctx, next, wasOutage); err != nil {
			return err
		}
	}
	return nil
}

// begin waits for the rate limiter if it has to, and starts an item's next step if the state still asks for it.
func (w *Worker) begin(ctx context.Context, it *item, wasOutage bool) error {
	if w.backlog.needsAttempt(it, w.now()) && !w.limiter.wait(w.stopping) {
		return nil
	}
	var call *Call
	if err := w.service.Read([]string{it.stream}, func(c *Call) { call = c }); err != nil {
		return err
	}
	now := w.now()
	w.backlog.update(call, false, now)
	worked, isCurrent := w.backlog.begin(it)
	if !isCurrent {
		w.raise()
		return nil
	}
	s := &step{Worker: w, item: worked, call: call}
	if worked.isDecision(now) {
		w.steps.Go(s.conclude)
		w.raise() // The slot is still free.
		return nil
	}
	if wasOutage {
		w.failing.Add(1)
	}
	w.slots <- struct{}{}
	w.attempts.Add(1)
	w.steps.Go(func() { s.attempt(ctx, wasOutage) })
	return nil
}
