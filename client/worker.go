package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/stela-db/stela/internal/spans"
)

const (
	// maxReceipts is how many messages or receipts one request may have.
	maxReceipts = 1000
	// receiveWait is short, because a shutdown lets the last receive finish. If it were cut off, the
	// messages in its response would stay locked.
	receiveWait = time.Second
	// shutdownGrace is how long that receive, and the last acknowledgements, may take.
	shutdownGrace = 5 * time.Second
	// timeoutGrace is how long a handler has to return after its timeout.
	timeoutGrace = time.Second
	// renewInterval is a quarter of the shortest lock.
	renewInterval = 250 * time.Millisecond
)

// ErrLockLost is the cause with which a handler's context ends when another worker may get its message.
var ErrLockLost = errors.New("the message's lock has ended")

// ErrHandlerTimeout is the cause with which a handler's context ends after WorkerConfig.HandlerTimeout.
var ErrHandlerTimeout = errors.New("the handler timed out")

var errDrainTimeout = errors.New("the worker is shutting down")

// A Handler processes a message. If it returns nil, the message is accepted. An error from Reject sends
// it to the dead letters at once. After any other error, or a panic, it is delivered again until it
// reaches the queue's delivery limit; see also RetryAfter and ErrReturn. The dead letter has the last
// error. A message may be delivered twice, so handlers must be idempotent.
type Handler func(ctx context.Context, m *Message) error

// WorkerConfig configures Work.
type WorkerConfig struct {
	Topic string
	// Concurrency bounds the handlers that run at once. The worker locks no more messages than it can
	// start, so none waits here while another worker is idle. Default 16.
	Concurrency int
	// DrainTimeout is how long handlers may go on after the context of Work has ended. Then their own
	// contexts end, and the messages of those that fail go back without using an attempt. Default 30 s.
	DrainTimeout time.Duration
	// HandlerTimeout ends the context of a handler that has run for this long. If the handler has not
	// returned a second later, the worker releases its message and no longer counts it or waits for it.
	// By default there is no limit. The worker logs a handler that runs for longer than the queue's lock duration.
	HandlerTimeout time.Duration

	// The next four change the queue for all its workers, and need the permission AlterConfigs unless they
	// only decline a default. If they are zero, an existing queue stays as it is, and a new one gets the
	// defaults of QueueConfig.

	// Backoff is the wait before the first retry, which doubles with each further one, or NoBackoff.
	Backoff time.Duration
	// MaxBackoff is the longest wait before a retry. Queues have 5 minutes by default.
	MaxBackoff time.Duration
	// DeadLetters is as in QueueConfig.
	DeadLetters string
	// NoRetentionHold lets retention and compaction remove jobs that are not settled. It sets share.retention.hold.enable=false.
	NoRetentionHold bool
}

// NoBackoff is the Backoff of a queue that retries at once.
const NoBackoff time.Duration = -1

// declareFor declares the queue of a worker, and logs the cluster's warnings.
func (q *Queue) declareFor(ctx context.Context, config WorkerConfig) error {
	configs := map[string]string{}
	if config.Backoff == NoBackoff {
		configs["share.retry.backoff.ms"] = "0"
	} else if config.Backoff > 0 {
		configs["share.retry.backoff.ms"] = wholeMilliseconds(config.Backoff)
	}
	if config.MaxBackoff > 0 {
		configs["share.retry.backoff.max.ms"] = wholeMilliseconds(config.MaxBackoff)
	}
	if config.NoRetentionHold {
		configs["share.retention.hold.enable"] = "false"
	}
	warnings, err := q.Declare(ctx, QueueConfig{Topics: []string{config.Topic}, Configs: configs, DeadLetters: config.DeadLetters})
	for _, warning := range warnings {
		q.client.warnings.Warn("the cluster warns about a queue", "queue", q.name, "warning", warning)
	}
	return err
}

// Work calls handler for the queue's messages of a topic, and renews their locks while it runs. It
// declares the queue if necessary. When ctx ends, it waits for the running handlers, acknowledges
// their messages and returns nil. It retries while the cluster is unavailable, and returns an error
// only if the cluster rejects it.
func (q *Queue) Work(ctx context.Context, config WorkerConfig, handler Handler) error {
	if config.Topic == "" || config.Concurrency < 0 || min(config.DrainTimeout, config.HandlerTimeout, config.MaxBackoff) < 0 || config.Backoff < NoBackoff || handler == nil {
		return fmt.Errorf("work on queue %s: a worker needs a topic and a handler, and no negative setting", q.name)
	}
	config.Concurrency, config.DrainTimeout = cmp.Or(config.Concurrency, 16), cmp.Or(config.DrainTimeout, 30*time.Second)
	if err := q.declareFor(ctx, config); err != nil {
		return unlessEnded(ctx, err)
	}
	w := &worker{
		queue: q, config: config, handler: handler, running: map[string]*job{}, settled: make(chan struct{}, 1),
		slots: make(chan struct{}, config.Concurrency), results: make(chan result, config.Concurrency),
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	w.stopping = ctx.Done()
	handling, endHandling := outlive(ctx, config.DrainTimeout)
	defer endHandling()
	acknowledging, endAcknowledging := outlive(handling, shutdownGrace)
	defer endAcknowledging()
	var background sync.WaitGroup
	background.Go(func() { w.acknowledge(acknowledging) }) // ends when results is closed
	background.Go(func() { w.renew(handling) })            // ends with the handlers
	err := unlessEnded(ctx, w.receive(ctx, handling))
	stop()
	w.open.Wait()
	endHandling()
	close(w.results)
	background.Wait()
	return err
}

func unlessEnded(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	return nil
}

// outlive returns a context that ends some time after its parent.
func outlive(parent context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		select {
		case <-time.After(by):
			cancel(errDrainTimeout)
		case <-ctx.Done():
		}
	})
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

type worker struct {
	queue   *Queue
	config  WorkerConfig
	handler Handler
	slots   chan struct{} // has an element for each handler that runs or is about to
	results chan result
	open    sync.WaitGroup // counts the messages from the start of their handlers until their acknowledgements end
	settled chan struct{}  // gets a value after jobs have left running

	stopping <-chan struct{} // is closed when the worker stops receiving
	early    sync.Once       // warns about the first message that is not due

	// When makeRoom first and last returned a message since one ran alone. They belong to receive.
	firstReturn, lastReturn time.Time

	mu      sync.Mutex // guards running and its jobs
	running map[string]*job
}

// A job is a message from the start of its handler until its acknowledgement ends.
type job struct {
	started time.Time
	alone   bool // as in Message
	lost    bool // the queue has rejected a renewal
	lock    time.Duration
	renewed time.Time   // when that was last tried
	expiry  *time.Timer // ends the handler's context when the last confirmed lock ends
}

// receive starts handlers until ctx ends.
func (w *worker) receive(ctx, handling context.Context) error {
	receiving, stop := outlive(ctx, shutdownGrace)
	defer stop()
	for ctx.Err() == nil {
		select {
		case w.slots <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		busy := w.isBusy()
		// Only this goroutine fills slots, so the free ones stay free.
		messages, err := w.queue.receive(receiving, w.config.Topic, min(1+cap(w.slots)-len(w.slots), maxReceipts), receiveWait, busy)
		if <-w.slots; err != nil {
			return err
		}
		for i := range messages {
			if m := &messages[i]; m.Alone {
				w.startAlone(ctx, handling, m, busy)
			} else {
				w.start(handling, m)
			}
		}
	}
	return nil
}

// start runs the handler for a message.
func (w *worker) start(ctx context.Context, m *Message) {
	ctx, cancel := context.WithCancelCause(ctx)
	receipt, expiry := m.Receipt, time.AfterFunc(m.Lock, func() { cancel(ErrLockLost) })
	w.slots <- struct{}{}
	w.mu.Lock()
	w.running[receipt] = &job{started: time.Now(), alone: m.Alone, lock: m.Lock, renewed: time.Now(), expiry: expiry}
	w.mu.Unlock()
	w.open.Add(1)
	go func() { // ends with the handler
		defer cancel(nil)
		defer expiry.Stop()
		err := context.Cause(ctx) // The last receive may outlast a short DrainTimeout.
		if err == nil {
			err = w.handle(ctx, m)
		}
		if err != nil && errors.Is(context.Cause(ctx), errDrainTimeout) {
			err = errors.Join(err, ErrReturn)
		}
		w.results <- result{receipt, err}
		<-w.slots
	}()
}

func (w *worker) handle(ctx context.Context, m *Message) (err error) {
	c := w.queue.client
	if m.isEarly() {
		w.early.Do(func() {
			c.warnings.Warn("the queue delivers delayed jobs at once; see 'stela queue alter --delays'", "queue", w.queue.name)
		})
	}
	if ctx = m.TraceContext(ctx); c.tracer.On(ctx) {
		var span trace.Span
		ctx, span = c.startSpan(ctx, spans.Process, m.Topic, 1)
		defer func() { spans.End(span, err) }()
	}
	defer w.watch(m)()
	partition, offset, deliveries := m.Partition, m.Offset, m.Deliveries // An abandoned handler still owns m.
	if err = w.callInTime(ctx, m); err != nil && !errors.Is(err, ErrReturn) {
		c.config.Logger.Warn("a message failed", "queue", w.queue.name, "partition", partition, "offset", offset, "deliveries", deliveries, "error", err)
	}
	return err
}

// watch logs a handler when it has run for the duration of a lock, and each time its age has doubled.
func (w *worker) watch(m *Message) (stop func()) {
	partition, offset, age, done := m.Partition, m.Offset, max(m.Lock, time.Second), make(chan struct{})
	timer := time.AfterFunc(age, func() {
		for ; ; age *= 2 {
			w.queue.client.warnings.Warn("a handler is still running; if it hangs, set HandlerTimeout",
				"queue", w.queue.name, "partition", partition, "offset", offset, "after", age)
			select {
			case <-time.After(age):
			case <-done:
				return
			}
		}
	})
	return func() {
		timer.Stop()
		close(done)
	}
}

// callInTime is call with the handler timeout. It abandons a handler that ignores its context, whose
// lock the worker would otherwise renew for ever.
func (w *worker) callInTime(ctx context.Context, m *Message) error {
	limit := w.config.HandlerTimeout
	if limit == 0 {
		return w.call(ctx, m)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, ErrHandlerTimeout)
	defer cancel()
	returned := make(chan error, 1)
	go func() { returned <- w.call(ctx, m) }() // ends with the handler
	select {
	case err := <-returned:
		if err != nil && !errors.Is(err, ErrHandlerTimeout) && errors.Is(context.Cause(ctx), ErrHandlerTimeout) {
			return fmt.Errorf("%w after %v: %w", ErrHandlerTimeout, limit, err)
		}
		return err
	case <-time.After(max(limit, limit+timeoutGrace)): // The sum may overflow.
		return fmt.Errorf("%w after %v, and ignores its context", ErrHandlerTimeout, limit)
	}
}

func (w *worker) call(ctx context.Context, m *Message) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the handler panicked: %v\n%s", cause, debug.Stack())
		}
	}()
	return w.handler(ctx, m)
}

// renew renews the locks of which a third has passed, until ctx ends.
func (w *worker) renew(ctx context.Context) {
	ticker := time.NewTicker(renewInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		for receipts := range slices.Chunk(w.dueRenewals(), maxReceipts) {
			w.renewAll(ctx, receipts)
		}
	}
}

// renewAll reports whether the queue has responded.
func (w *worker) renewAll(ctx context.Context, receipts []string) bool {
	sent := time.Now()
	stale, lock, err := w.queue.acknowledge(ctx, w.config.Topic, Outcomes{Renew: receipts})
	if err != nil {
		if ctx.Err() == nil {
			w.queue.client.config.Logger.Warn("cannot renew locks", "queue", w.queue.name, "error", err)
		}
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, receipt := range stale {
		if j := w.running[receipt]; j != nil {
			j.expiry.Reset(0)
			j.lost = true
		}
	}
	for _, receipt := range receipts {
		if j := w.running[receipt]; j != nil && !j.lost {
			j.lock = lock
			j.expiry.Reset(lock - time.Since(sent))
		}
	}
	return true
}

func (w *worker) dueRenewals() (receipts []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for receipt, j := range w.running {
		if !j.lost && time.Since(j.renewed) >= j.lock/3 {
			j.renewed, receipts = time.Now(), append(receipts, receipt)
		}
	}
	return receipts
}
