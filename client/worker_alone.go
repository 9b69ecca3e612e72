package client

import (
	"context"
	"time"
)

const (
	// aloneFor is how long a last attempt keeps the other handlers idle, if the queue lets it have company.
	aloneFor = time.Second
	// aloneRetry is how long a last attempt that a busy worker has returned waits in the queue.
	aloneRetry = 2 * time.Second
)

// startAlone deals with the last attempt of a message that may have crashed a worker. The message
// never waits here, where a crash would cost it the attempt. busy is what the receive has told the queue.
func (w *worker) startAlone(ctx, handling context.Context, m *Message, busy bool) {
	hasSuspect := w.hasJob(func(j *job) bool { return j.alone })
	switch {
	case !busy:
		w.firstReturn = time.Time{}
		receipt, spare := m.Receipt, m.spare
		w.start(handling, m)
		for !w.awaitIdle(ctx, aloneFor) && ctx.Err() == nil {
			if spare && w.renewAll(ctx, []string{receipt}) {
				return
			}
		}
	case m.spare && !hasSuspect:
		w.start(handling, m)
	default:
		w.makeRoom(ctx, handling, m)
	}
}

// makeRoom returns a message that needs an idle worker. Unless a long job runs, the worker then takes
// no messages until it is idle. Its patience grows, or steady work would starve the message.
func (w *worker) makeRoom(ctx, handling context.Context, m *Message) {
	if w.firstReturn.IsZero() || time.Since(w.lastReturn) > time.Hour {
		w.firstReturn = time.Now()
	}
	w.lastReturn = time.Now()
	patience := aloneFor + time.Since(w.firstReturn)/4
	outcomes := Outcomes{Return: []string{m.Receipt}}
	hasLongJob := w.hasJob(func(j *job) bool { return time.Since(j.started) >= patience })
	if hasLongJob {
		outcomes.RetryAfter = map[string]time.Duration{m.Receipt: aloneRetry}
	}
	if _, err := w.queue.Acknowledge(handling, w.config.Topic, outcomes); rejectsRetryTime(outcomes, err) {
		w.start(handling, m) // The record would expire before it came back.
	} else if !hasLongJob {
		w.awaitIdle(ctx, patience)
	}
}

func (w *worker) hasJob(matches func(*job) bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, j := range w.running {
		if matches(j) {
			return true
		}
	}
	return false
}

func (w *worker) isBusy() bool { return w.hasJob(func(*job) bool { return true }) }

// awaitIdle reports whether all messages were acknowledged before a time had passed or ctx had ended.
func (w *worker) awaitIdle(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for w.isBusy() {
		select {
		case <-w.settled:
		case <-ctx.Done():
			return false
		}
	}
	return true
}
