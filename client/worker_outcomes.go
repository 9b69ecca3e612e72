package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// errorFormat cuts a handler's error to the most that a dead letter keeps.
const errorFormat = "%.1000v"

// maxErrors keeps a request within the nodes' limit, even if JSON has to escape every character.
const maxErrors = 100

// ErrReturn is the error with which a handler hands its message back without using an attempt, for
// example because a service that it needs is down. Wrap it in RetryAfter, or the message comes back at once.
var ErrReturn = errors.New("the message was handed back")

type rejectedError struct{ error }

func (e rejectedError) Unwrap() error { return e.error }

// Reject marks a handler's error as one that another attempt would repeat.
func Reject(err error) error { return rejectedError{cmp.Or(err, errors.New("rejected"))} }

type delayedError struct {
	error

	delay time.Duration
}

func (e delayedError) Unwrap() error { return e.error }

// RetryAfter adds to a handler's error when to deliver the message again, in place of the queue's back-off.
func RetryAfter(delay time.Duration, err error) error {
	return delayedError{cmp.Or(err, errors.New("released")), max(delay, 0)}
}

// A result is what a handler has returned.
type result struct {
	receipt string
	err     error
}

func outcomesOf(results []result) Outcomes {
	o := Outcomes{Errors: map[string]string{}, RetryAfter: map[string]time.Duration{}}
	for _, r := range results {
		_, rejected := errors.AsType[rejectedError](r.err)
		switch {
		case r.err == nil:
			o.Accept = append(o.Accept, r.receipt)
		case rejected:
			o.Reject, o.Errors[r.receipt] = append(o.Reject, r.receipt), fmt.Sprintf(errorFormat, r.err)
		case errors.Is(r.err, ErrReturn):
			o.Return = append(o.Return, r.receipt)
		default:
			o.Release, o.Errors[r.receipt] = append(o.Release, r.receipt), fmt.Sprintf(errorFormat, r.err)
		}
		if delayed, ok := errors.AsType[delayedError](r.err); ok && !rejected {
			o.RetryAfter[r.receipt] = delayed.delay
		}
	}
	return o
}

// acknowledge sends the results that have gathered during the previous request.
func (w *worker) acknowledge(ctx context.Context) {
	for first := range w.results {
		results := []result{first}
		for failed := 0; len(w.results) > 0 && len(results) < maxReceipts && failed < maxErrors; {
			if results = append(results, <-w.results); results[len(results)-1].err != nil {
				failed++
			}
		}
		w.report(ctx, results)
	}
}

// report sends results. If the cluster rejects the retry time of one, that one goes without it.
func (w *worker) report(ctx context.Context, results []result) {
	logger, o := w.queue.client.config.Logger, outcomesOf(results)
	stale, err := w.queue.Acknowledge(ctx, w.config.Topic, o)
	if rejectsRetryTime(o, err) {
		if half := len(results) / 2; half > 0 {
			w.report(ctx, results[:half])
			w.report(ctx, results[half:])
			return
		}
		w.queue.client.warnings.Warn("the cluster does not take the retry time of a message", "queue", w.queue.name, "error", err)
		if r := results[0]; len(o.Return) > 0 {
			go w.returnLater(r.receipt, o.RetryAfter[r.receipt]) // ends before the message leaves open
		} else {
			w.report(ctx, []result{{r.receipt, errors.New(o.Errors[r.receipt])}})
		}
		return
	}
	if err != nil || len(stale) > 0 {
		logger.Warn("some messages may be delivered again", "queue", w.queue.name, "stale", len(stale), "error", err)
	}
	w.forget(results)
}

// returnLater keeps a message for a while before it returns it, because it will come back at once.
// The pause is well within the lock, since the queue may forbid renewals.
func (w *worker) returnLater(receipt string, delay time.Duration) {
	w.mu.Lock()
	if j := w.running[receipt]; j != nil {
		delay = min(delay, j.lock/3)
	}
	w.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-w.stopping:
	}
	w.results <- result{receipt, ErrReturn}
}

// forget ends the jobs whose results have been reported.
func (w *worker) forget(results []result) {
	w.mu.Lock()
	for _, r := range results {
		delete(w.running, r.receipt)
	}
	w.mu.Unlock()
	w.open.Add(-len(results))
	select {
	case w.settled <- struct{}{}:
	default:
	}
}

// rejectsRetryTime reports whether the cluster may have rejected outcomes because a retry lies beyond the retention.
func rejectsRetryTime(o Outcomes, err error) bool {
	rejection, ok := errors.AsType[*StatusError](err)
	return ok && rejection.Status == http.StatusBadRequest && len(o.RetryAfter) > 0
}
