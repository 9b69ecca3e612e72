package framework

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

const (
	timerPage = 256 // timers fired together
	// maxTimerSleep bounds a sleep, because the wall clock may jump while the loop sleeps.
	maxTimerSleep = time.Second
	inputsPoll    = 10 * time.Millisecond // between checks whether the inputs have caught up
)

// A timerLoop fires the timers of a session.
type timerLoop struct {
	*env
	owner  *ownership
	inputs *inputLoop
	queues *streamQueues

	alarm        alarm
	othersTimers atomic.Bool // a timer of another instance is due
	// retries has the timers that were submitted and are still set, by id and type of their input.
	retries map[string]timerRetry
	failing atomic.Pointer[failingTimers] // sums up retries for the status; nil if none has failed
}

type timerRetry struct {
	retryTime
	name   string
	failed bool
}

type failingTimers struct {
	count int
	name  string // of one of them
}

func (l *timerLoop) countFailing() {
	var failing *failingTimers
	for _, retry := range l.retries {
		if !retry.failed {
			continue
		}
		if failing == nil {
			failing = &failingTimers{}
		}
		failing.count, failing.name = failing.count+1, max(failing.name, retry.name)
	}
	l.failing.Store(failing)
}

// An alarm holds the time at which the timers must be scanned next.
type alarm struct {
	wake wakeup

	mu sync.Mutex // guards at
	at time.Time
}

// advance moves the alarm to an earlier time. The zero time asks for a scan at once.
func (a *alarm) advance(to time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if to.Before(a.at) {
		a.at = to
		a.wake.raise()
	}
}

// remaining returns the time until the alarm. If that is over, it sets the next one.
func (a *alarm) remaining(now time.Time) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	wait := a.at.Sub(now)
	if wait > fullScanPeriod { // The clock was set back.
		wait = 0
	}
	if wait <= 0 {
		a.at = now.Add(fullScanPeriod).Round(0) // Timers follow the wall clock.
	}
	return wait
}

// touch advances the alarm to the timers that folded records have set.
func (l *timerLoop) touch(records []client.Record) {
	if len(l.definition.outboxTimers) > 0 {
		l.touchOutbox(records)
	}
}

// run fires timers when they are due, until ctx ends. An error ends the session.
func (l *timerLoop) run(ctx context.Context) {
	l.retries = nil
	defer l.failing.Store(nil)
	l.alarm.advance(time.Time{})
	for ctx.Err() == nil {
		now := l.now()
		if wait := l.alarm.remaining(now); wait > 0 {
			select {
			case <-ctx.Done():
			case <-l.alarm.wake:
			case <-time.After(min(wait, maxTimerSleep)):
			}
			continue
		}
		due, wait, err := l.scan(now)
		if err == nil && len(due) > 0 {
			wait, err = 0, l.fire(ctx, due)
		}
		if err != nil && ctx.Err() == nil {
			l.fail(err)
			return
		}
		l.alarm.advance(now.Add(wait))
	}
}

// scan returns the timers to fire now, and the time until the next one.
func (l *timerLoop) scan(now time.Time) (due []event.StoredEvent, wait time.Duration, err error) {
	tx := l.core.Database().Begin()
	defer tx.Discard()
	wait = fullScanPeriod
	retries := map[string]timerRetry{}
	t, others := l.owner.term.Load(), false
	defer func() { l.othersTimers.Store(others) }()
	for in := range l.core.Timers(tx) {
		if in.Time.After(now) {
			wait = min(wait, in.Time.Sub(now))
			break
		}
		if !t.owns(in.Stream) {
			others, wait = true, min(wait, maxTimerSleep)
			continue
		}
		if len(due) == timerPage {
			// The rest was not visited, so its delays must stay.
			return due, 0, tx.Err()
		}
		retry, tried := l.retries[in.ID+in.Type]
		if tried {
			retries[in.ID+in.Type] = retry
		}
		if retry.at.After(now) {
			wait = min(wait, retry.at.Sub(now))
		} else {
			due = append(due, in.StoredEvent)
		}
	}
	l.retries = retries
	l.countFailing()
	return due, wait, tx.Err()
}

// fire submits timers after all inputs that the log has now. Otherwise an order that was paid
// during an outage would be cancelled as unpaid.
func (l *timerLoop) fire(ctx context.Context, due []event.StoredEvent) error {
	if _, err := l.inputs.awaitInputs(ctx); err != nil {
		return err
	}
	var wait sync.WaitGroup
	failed := make([]bool, len(due))
	for i, in := range due {
		if l.hasParkedInput(in.Stream) {
			continue
		}
		wait.Add(1)
		// The queue logs a failure, and the row stays for a retry.
		l.queues.enqueue(in.Stream, task{input: Input{StoredEvent: in}, callback: func(_ Result, err error) {
			failed[i] = errors.Is(err, errUndecidable) || errors.Is(err, errRejected)
			wait.Done()
		}})
	}
	wait.Wait()
	if l.retries == nil {
		l.retries = map[string]timerRetry{}
	}
	for i, in := range due {
		backoff := min(max(2*l.retries[in.ID+in.Type].backoff, minCallBackoff), maxCallBackoff)
		l.retries[in.ID+in.Type] = timerRetry{retryTime{at: l.now().Add(backoff), backoff: backoff}, in.Type, failed[i]}
	}
	if slices.Contains(failed, true) { // With many such timers, no scan may reach the end.
		l.countFailing()
	}
	return nil
}

// hasParkedInput reports whether an input waits for a stream. An input that cannot be decoded names
// no stream, so its key stands for one.
func (l *timerLoop) hasParkedInput(stream string) bool {
	if l.core.parkedInputs.Load() == 0 {
		return false
	}
	tx := l.core.Database().Begin()
	defer tx.Discard()
	parked := tx.IsParked(state.ParkedInputs, state.Stream{Topic: l.definition.Topic, Key: stream})
	for _, topic := range l.definition.Inputs {
		parked = parked || tx.IsParked(state.ParkedInputs, state.Stream{Topic: topic, Key: stream})
	}
	return parked || tx.Err() != nil
}
