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
	// renewInterval is a quarter of the shortest lock.
	renewInterval = 250 * time.Millisecond
)

// ErrLockLost is the cause with which a handler's context ends when another worker may get its message.
var ErrLockLost = errors.New("the message's lock has ended")

var errDrainTimeout = errors.New("the worker is shutting down")

// A Handler processes a message. If it returns nil, the message is accepted. An error from Reject sends
// it to the dead letters at once. After any other error, or a panic, it is delivered again until it
// reaches the queue's delivery limit. A message may be delivered twice, so handlers must be idempotent.
type Handler func(ctx context.Context, m *Message) error

type rejectedError struct{ error }

func (e rejectedError) Unwrap() error { return e.error }

// Reject marks a handler's error as one that another attempt would repeat.
func Reject(err error) error { return rejectedError{cmp.Or(err, errors.New("rejected"))} }

// WorkerConfig configures Work.
type WorkerConfig struct {
	Topic string
	// Concurrency bounds the handlers that run at once. The worker locks no more messages than it can
	// start, so none waits here while another worker is idle. Default 16.
	Concurrency int
	// DrainTimeout is how long handlers may go on after the context of Work has ended. Then their own
	// contexts end. Default 30 s.
	DrainTimeout time.Duration
}

// Work calls handler for the queue's messages of a topic, and renews their locks while it runs. It
// declares the queue if necessary. When ctx ends, it waits for the running handlers, acknowledges
// their messages and returns nil. It retries while the cluster is unavailable, and returns an error
// only if the cluster rejects it.
func (q *Queue) Work(ctx context.Context, config WorkerConfig, handler Handler) error {
	if config.Topic == "" || config.Concurrency < 0 || config.DrainTimeout < 0 || handler == nil {
		return fmt.Errorf("work on queue %s: a worker needs a topic and a handler, and no negative setting", q.name)
	}
	config.Concurrency, config.DrainTimeout = cmp.Or(config.Concurrency, 16), cmp.Or(config.DrainTimeout, 30*time.Second)
	if _, err := q.Declare(ctx, QueueConfig{Topics: []string{config.Topic}}); err != nil {
		return unlessEnded(ctx, err)
	}
	w := &worker{
		queue: q, config: config, handler: handler, running: map[string]*job{},
		slots: make(chan struct{}, config.Concurrency), results: make(chan result, config.Concurrency),
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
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

	mu      sync.Mutex // guards running and its jobs
	running map[string]*job
}

// A job is a message whose handler runs.
type job struct {
	lock    time.Duration
	renewed time.Time   // when that was last tried
	expiry  *time.Timer // ends the handler's context when the last confirmed lock ends
}

type result struct {
	receipt string
	err     error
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
		// Only this goroutine fills slots, so the free ones stay free.
		messages, err := w.queue.Receive(receiving, w.config.Topic, min(1+cap(w.slots)-len(w.slots), maxReceipts), receiveWait)
		if <-w.slots; err != nil {
			return err
		}
		for i := range messages {
			w.start(handling, &messages[i])
		}
	}
	return nil
}

// start runs the handler for a message. If that must be alone, start waits before and after it.
func (w *worker) start(ctx context.Context, m *Message) {
	ctx, cancel := context.WithCancelCause(ctx)
	receipt, expiry := m.Receipt, time.AfterFunc(m.Lock, func() { cancel(ErrLockLost) })
	w.slots <- struct{}{}
	w.mu.Lock()
	w.running[receipt] = &job{lock: m.Lock, renewed: time.Now(), expiry: expiry}
	w.mu.Unlock()
	if m.Alone {
		w.open.Wait()
		defer w.open.Wait()
	}
	w.open.Add(1)
	go func() { // ends with the handler
		defer cancel(nil)
		defer expiry.Stop()
		w.results <- result{receipt, w.handle(ctx, m)}
		<-w.slots
	}()
}

func (w *worker) handle(ctx context.Context, m *Message) (err error) {
	c := w.queue.client
	if ctx = m.TraceContext(ctx); c.tracer.On(ctx) {
		var span trace.Span
		ctx, span = c.startSpan(ctx, spans.Process, m.Topic, 1)
		defer func() { spans.End(span, err) }()
	}
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the handler panicked: %v\n%s", cause, debug.Stack())
		}
		if err != nil {
			c.config.Logger.Warn("a message failed", "queue", w.queue.name, "partition", m.Partition, "offset", m.Offset, "deliveries", m.Deliveries, "error", err)
		}
	}()
	return w.handler(ctx, m)
}

// acknowledge sends the results that have gathered during the previous request.
func (w *worker) acknowledge(ctx context.Context) {
	for first := range w.results {
		results := []result{first}
		for len(w.results) > 0 && len(results) < maxReceipts {
			results = append(results, <-w.results)
		}
		var outcomes Outcomes
		for _, r := range results {
			list := &outcomes.Release
			if r.err == nil {
				list = &outcomes.Accept
			} else if _, rejected := errors.AsType[rejectedError](r.err); rejected {
				list = &outcomes.Reject
			}
			*list = append(*list, r.receipt)
		}
		if stale, err := w.queue.Acknowledge(ctx, w.config.Topic, outcomes); err != nil || len(stale) > 0 {
			w.queue.client.config.Logger.Warn("some messages may be delivered again", "queue", w.queue.name, "stale", len(stale), "error", err)
		}
		w.mu.Lock()
		for _, r := range results {
			delete(w.running, r.receipt)
		}
		w.mu.Unlock()
		w.open.Add(-len(results))
	}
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

func (w *worker) renewAll(ctx context.Context, receipts []string) {
	sent := time.Now()
	stale, lock, err := w.queue.acknowledge(ctx, w.config.Topic, Outcomes{Renew: receipts})
	if err != nil {
		if ctx.Err() == nil {
			w.queue.client.config.Logger.Warn("cannot renew locks", "queue", w.queue.name, "error", err)
		}
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, receipt := range stale {
		if j := w.running[receipt]; j != nil {
			j.expiry.Reset(0)
			delete(w.running, receipt)
		}
	}
	for _, receipt := range receipts {
		if j := w.running[receipt]; j != nil {
			j.lock = lock
			j.expiry.Reset(lock - time.Since(sent))
		}
	}
}

func (w *worker) dueRenewals() (receipts []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for receipt, j := range w.running {
		if time.Since(j.renewed) >= j.lock/3 {
			j.renewed, receipts = time.Now(), append(receipts, receipt)
		}
	}
	return receipts
}
