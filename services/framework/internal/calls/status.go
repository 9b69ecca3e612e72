package calls

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/services/framework/internal/outbox"
)

// MaxPause is the longest pause before a call is tried again, unless its attempts ignore their timeout.
const MaxPause = maxBackoff

// A FailingCall is a call whose last attempt has failed, or whose handler has.
type FailingCall struct {
	Since    time.Time `json:"since"`
	Attempts int       `json:"attempts"`
	// Error is that of the last attempt, and "" once only the handler runs. It may quote personal values.
	Error string `json:"-"`
	// Next is the earliest time of the next attempt, or of the handler's next run. It is zero while one is running or due.
	Next time.Time `json:"next,omitzero"`
}

// Failing returns those of some calls that are failing in this instance, by their keys. Their notes lag behind these values.
func (w *Worker) Failing(keys []string) map[string]FailingCall {
	if len(keys) == 0 {
		return nil
	}
	wanted, failing := make(map[string]bool, len(keys)), map[string]FailingCall{}
	for _, key := range keys {
		wanted[key] = true
	}
	b, now := w.backlog, w.now()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, it := range b.items {
		if it.err == nil || !wanted[it.key] {
			continue
		}
		call := FailingCall{Since: it.since.UTC(), Attempts: it.attempts}
		if !it.isSettled && it.unkept == nil {
			call.Error = text(it.err, false)
		}
		if next := cmp.Or(it.retry.at, it.notBefore); !it.isBusy && next.After(now) {
			call.Next = next.UTC()
		}
		failing[it.key] = call
	}
	return failing
}

// errorOf returns the last error of a note, or nil.
func errorOf(note *outbox.Note) error {
	if text := cmp.Or(note.HandlerError, note.Error); text != "" {
		return errors.New(text)
	}
	return nil
}

// Status describes the calls of one worker.
type Status struct {
	// Failing counts the pending calls that have failed, including those that wait for a handler of failures.
	Pending, Failing int
	// Oldest is the longest time since a pending call was found or began to fail. Queued is the longest wait for a first attempt.
	Oldest, Queued time.Duration
	// Details say what an operator should know.
	Details []string
}

// A tally counts calls and remembers since when the oldest has waited.
type tally struct {
	count int
	since time.Time
}

func (t *tally) add(count int, since time.Time) {
	if t.count == 0 || since.Before(t.since) {
		t.since = since
	}
	t.count += count
}

// Status returns the worker's status. It names no stream, because it is also for users who may not read them.
func (w *Worker) Status() (status Status) {
	const afterSixAttempts = 32 * minBackoff
	var all, stuck, undecided, unhandled tally
	b, now := w.backlog, w.now()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, it := range b.items {
		since := it.found
		if it.err != nil && !errors.Is(it.err, ErrUndecided) {
			status.Failing++
		}
		if !it.since.IsZero() && it.since.Before(since) { // A restart must not silence an alert.
			since = it.since
		}
		if all.add(it.pending, since); it.unkept != nil || it.isSettled && it.retry.backoff > 0 {
			undecided.add(1, since)
		} else if it.retry.backoff >= afterSixAttempts {
			stuck.add(1, since)
		}
	}
	for _, u := range b.unhandled {
		all.add(u.count, u.since)
		unhandled.add(u.count, u.since)
	}
	if status.Pending, status.Failing = all.count, status.Failing+unhandled.count; all.count > 0 {
		status.Oldest = now.Sub(all.since)
	}
	if it := b.head(now); it != nil {
		status.Queued = now.Sub(cmp.Or(it.notBefore, it.found))
	}
	if w.breaker.isOpen() && len(b.retries) > 0 {
		status.Details = append(status.Details, fmt.Sprintf("calls of %s fail and are retried; the service's 'calls' command says why", w.config.Name))
	}
	describe := func(t tally, format string) {
		if t.count > 0 {
			status.Details = append(status.Details, fmt.Sprintf(format, t.count, w.config.Name))
		}
	}
	describe(stuck, "%d calls of %s have no outcome after several attempts")
	describe(undecided, "the handler fails for %d calls of %s: correct it; the service's 'calls' command has its errors")
	describe(unhandled, "%d calls of %s were given up and have no handler: declare one with OnFailure")
	return status
}
