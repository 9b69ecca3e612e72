package framework

import (
	"context"
	"sync"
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
	session *session
	// retries has the timers that were submitted and are still set, by id and type of their input.
	retries map[string]retryTime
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

// touchTimers advances the alarm to the timers that folded records have set.
func (s *session) touchTimers(records []client.Record) {
	tx := s.core.Database().Begin()
	defer tx.Discard() // The next fold of an unreadable row reports it.
	horizon := s.now().Add(fullScanPeriod)
	for i := range records {
		if r := &records[i]; s.definition.hasTimerWithin(max(fullScanPeriod, horizon.Sub(r.Time))) {
			set := s.definition.timersOf(tx, string(r.Key))
			for _, timer := range s.definition.timers {
				if t, found := set[timer.name]; found && !t.Fired {
					s.alarm.advance(t.At.Add(timer.delay))
				}
			}
		}
	}
}

// runTimers fires timers when they are due, until ctx ends. An error ends the session.
func (s *session) runTimers(ctx context.Context) {
	l := timerLoop{session: s}
	s.alarm.advance(time.Time{})
	for ctx.Err() == nil {
		now := s.now()
		if wait := s.alarm.remaining(now); wait > 0 {
			select {
			case <-ctx.Done():
			case <-s.alarm.wake:
			case <-time.After(min(wait, maxTimerSleep)):
			}
			continue
		}
		due, wait, err := l.scan(now)
		if err == nil && len(due) > 0 {
			wait, err = 0, l.fire(ctx, due)
		}
		if err != nil && ctx.Err() == nil {
			s.fail(err)
			return
		}
		s.alarm.advance(now.Add(wait))
	}
}

// scan returns the timers to fire now, and the time until the next one.
func (l *timerLoop) scan(now time.Time) (due []event.StoredEvent, wait time.Duration, err error) {
	tx := l.session.core.Database().Begin()
	defer tx.Discard()
	wait = fullScanPeriod
	retries := map[string]retryTime{}
	t, others := l.session.term.Load(), false
	defer func() { l.session.othersTimers.Store(others) }()
	for in := range l.session.core.Timers(tx) {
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
	return due, wait, tx.Err()
}

// fire submits timers after all inputs that the log has now. Otherwise an order that was paid
// during an outage would be cancelled as unpaid.
func (l *timerLoop) fire(ctx context.Context, due []event.StoredEvent) error {
	s := l.session
	if _, err := s.awaitInputs(ctx); err != nil {
		return err
	}
	var wait sync.WaitGroup
	for _, in := range due {
		if s.hasParkedInput(in.Stream) {
			continue
		}
		wait.Add(1)
		// The queue logs a failure, and the row stays for a retry.
		s.queues.enqueue(in.Stream, task{input: Input{StoredEvent: in}, callback: func(Result, error) { wait.Done() }})
	}
	wait.Wait()
	if l.retries == nil {
		l.retries = map[string]retryTime{}
	}
	for _, in := range due {
		backoff := min(max(2*l.retries[in.ID+in.Type].backoff, minCallBackoff), maxCallBackoff)
		l.retries[in.ID+in.Type] = retryTime{at: s.now().Add(backoff), backoff: backoff}
	}
	return nil
}

// awaitInputs waits until a term has decided on or parked every input that the log has now, and returns it.
func (s *session) awaitInputs(ctx context.Context) (*term, error) {
	if len(s.definition.Inputs) == 0 {
		return s.term.Load(), nil
	}
	end, err := s.awaitEndOffsets(ctx, s.definition.Inputs, nil)
	for started := time.Now(); err == nil; err = sleep(ctx, inputsPoll) {
		if t := s.term.Load(); t.topicIDs != nil && t.inputs.checkpoints().Includes(end) {
			return t, nil
		}
		if time.Since(started) > 2*maxLag {
			s.reportStall("timers and parked inputs wait for the inputs up to " + end.String() + ", which a backlog or an open transaction holds up")
		}
	}
	return nil, err
}

// hasParkedInput reports whether an input waits for a stream. An input that cannot be decoded names
// no stream, so its key stands for one.
func (s *session) hasParkedInput(stream string) bool {
	if s.core.parkedInputs.Load() == 0 {
		return false
	}
	tx := s.core.Database().Begin()
	defer tx.Discard()
	parked := tx.IsParked(state.ParkedInputs, state.Stream{Topic: s.definition.Topic, Key: stream})
	for _, topic := range s.definition.Inputs {
		parked = parked || tx.IsParked(state.ParkedInputs, state.Stream{Topic: topic, Key: stream})
	}
	return parked || tx.Err() != nil
}
