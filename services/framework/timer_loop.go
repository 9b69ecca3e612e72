package framework

import (
	"context"
	"sync"
	"time"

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
	// retries has the timers that were submitted and are still set, by the id of their input.
	retries map[string]retryTime
}

// runTimers fires timers when they are due, until ctx ends. An error ends the session.
func (s *session) runTimers(ctx context.Context) {
	l := timerLoop{session: s}
	for ctx.Err() == nil {
		_, changed := s.folded.current()
		due, wait, err := l.scan(s.now())
		if err == nil && len(due) > 0 {
			err = l.fire(ctx, due)
		}
		if err != nil && ctx.Err() == nil {
			s.fail(err)
			return
		}
		if len(due) == 0 {
			select {
			case <-ctx.Done():
			case <-changed:
			case <-time.After(wait):
			}
		}
	}
}

// scan returns the timers to fire now, and the time until the next one.
func (l *timerLoop) scan(now time.Time) (due []event.StoredEvent, wait time.Duration, err error) {
	tx := l.session.core.Database().Begin()
	defer tx.Discard()
	wait = maxTimerSleep
	retries := map[string]retryTime{}
	for in := range l.session.core.Timers(tx) {
		if in.Time.After(now) {
			wait = min(wait, in.Time.Sub(now))
			break
		}
		if len(due) == timerPage {
			// The rest was not visited, so its delays must stay.
			return due, 0, tx.Err()
		}
		retry, tried := l.retries[in.ID]
		if tried {
			retries[in.ID] = retry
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
	if err := s.awaitInputs(ctx); err != nil {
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
		backoff := min(max(2*l.retries[in.ID].backoff, minCallBackoff), maxCallBackoff)
		l.retries[in.ID] = retryTime{at: s.now().Add(backoff), backoff: backoff}
	}
	return nil
}

// awaitInputs waits until every input that the log has now is decided on or parked.
func (s *session) awaitInputs(ctx context.Context) error {
	if len(s.definition.Inputs) == 0 {
		return nil
	}
	end, err := s.awaitEndOffsets(ctx, s.definition.Inputs, nil)
	for err == nil && !s.inputs.checkpoints().Includes(end) {
		err = sleep(ctx, inputsPoll)
	}
	return err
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
