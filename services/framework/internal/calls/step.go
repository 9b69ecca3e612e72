package calls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/stack"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
)

// grace is the time that an attempt gets to notice the end of its context.
const grace = 100 * time.Millisecond

var errAbandoned = errors.New("the attempt has ignored its timeout")

// A step is one attempt of a call, or one decision on it, together with what has to be stored afterwards.
type step struct {
	*Worker
	item item  // a copy, which the backlog takes back at the end
	call *Call // as of the step's start
}

// attempt sends the call, frees its slot, and stores the result.
func (s *step) attempt(ctx context.Context, wasOutage bool) {
	value, err := s.send(ctx)
	if wasOutage {
		s.failing.Add(-1)
	}
	outage := isOutage(err)
	if s.isDown.Store(outage); !outage || wasOutage {
		s.breaker.report(!outage, s.now())
	}
	<-s.slots
	s.attempts.Done()
	if s.item.attempts++; err == nil && s.item.retry.backoff > 0 {
		s.retryDue.Store(true)
	}
	if s.raise(); err == nil {
		s.decide(value)
		return
	}
	s.service.Failed(s.call, err)
	s.failed(err)
	s.item.retry.isAttempt, s.item.retry.isOutage = true, outage
	if errors.Is(err, errAbandoned) {
		// The attempt may still succeed, and each further one that hangs costs a goroutine for good.
		s.item.retry.at = s.now().Add(max(s.item.retry.backoff, s.config.Timeout<<min(s.item.hung, 10)))
		s.item.hung++
	}
	switch cause := CauseOf(err); {
	case ctx.Err() != nil:
	case cause != "":
		s.giveUp(cause, s.item.attempts > 1 || errors.Is(err, context.DeadlineExceeded))
		return
	case !errors.Is(err, ErrUndecided) || s.now().Sub(s.item.since) >= undecidedPatience:
		s.reportRarely(&Report{State: outbox.Failing, Err: err})
	}
	s.end(true)
}

// send waits for an attempt until its timeout. If the attempt ignores that and succeeds later, its response still counts.
func (s *step) send(ctx context.Context) (event.Event, error) {
	type result struct {
		value event.Event
		err   error
	}
	limited, cancel := context.WithTimeout(ctx, s.config.Timeout)
	defer cancel()
	call, worker := *s.call, s.Worker
	finished, abandoned := make(chan result), make(chan struct{})
	go func() { // Nothing waits for it, because it may never end.
		stack.Grow()
		value, err := worker.service.Send(limited, &call)
		select {
		case finished <- result{value, err}:
		case <-abandoned:
			if err == nil {
				worker.respondLate(&response{&call, value})
			}
		}
	}()
	for expired, overdue := limited.Done(), (<-chan time.Time)(nil); ; {
		select {
		case r := <-finished:
			s.call = &call
			return r.value, r.err
		case <-expired:
			expired, overdue = nil, time.After(grace)
		case <-overdue:
			close(abandoned)
			return nil, fmt.Errorf("%w of %v: pass the context on, or raise Timeout", errAbandoned, s.config.Timeout)
		}
	}
}

// respondLate decides on the response to an abandoned attempt.
func (w *Worker) respondLate(late *response) {
	if _, err := w.service.Decide(late.call, late.value); err != nil {
		w.backlog.keep(late)
		_, _ = w.service.Decide(late.call, &Report{State: outbox.Responded, At: w.now(), HandlerErr: err, Response: late.value}) // The item tries again.
	}
}

// conclude takes the step of a call that is not sent again.
func (s *step) conclude() {
	switch it := &s.item; {
	case it.unkept != nil:
		if !s.call.Exists() || s.call.Cause.ID != it.key {
			s.call = it.unkept.call
		}
		s.decide(it.unkept.value)
	case !it.isSettled:
		s.giveUp(outbox.Expired, it.attempts > 0)
	case s.call.Note.IsResponseLost:
		s.giveUp(outbox.ResponseLost, true)
	default:
		if it.isUnsent && s.call.Note.MayHaveActed {
			s.report(&Report{State: outbox.GivenUp, IsUnsent: true})
		}
		s.decide(Kept{})
	}
}

// decide passes a response or Kept to the handler. If the handler fails, only it runs again.
func (s *step) decide(outcome event.Event) {
	wrote, err := s.service.Decide(s.call, outcome)
	if err == nil {
		// A decision that writes nothing was overtaken. The pause keeps the worker from spinning until the state shows that.
		needsRetry := !wrote && s.item.unkept == nil
		s.item.retry = s.item.retry.after(s.now())
		s.end(needsRetry)
		return
	}
	s.failed(err)
	report := &Report{HandlerErr: err}
	if _, isKept := outcome.(Kept); !isKept {
		s.item.unkept, report.State, report.Response = &response{s.call, outcome}, outbox.Responded, outcome
	}
	s.reportRarely(report)
	s.end(true)
}

// giveUp records that the call is not sent again. The worker then finds the note, and runs the handler.
func (s *step) giveUp(cause outbox.Cause, hasTried bool) {
	report := &Report{State: outbox.GivenUp, Cause: cause, MayHaveActed: hasTried || s.item.isInherited}
	if s.item.retry.isAttempt {
		report.Err = s.item.err
	}
	wrote := s.report(report)
	if !wrote {
		s.item.retry = s.item.retry.after(s.now())
	}
	s.end(!wrote)
}

func (s *step) failed(err error) {
	now := s.now()
	s.item.since, s.item.err, s.item.retry = cmp.Or(s.item.since, now), err, s.item.retry.after(now)
}

// reportRarely reports a new state at once, and another error after a pause that grows with each note.
func (s *step) reportRarely(r *Report) {
	last, text := &s.call.Note, s.item.err.Error()
	isNewState := r.State != "" && r.State != last.State
	isFirstOfHandler := r.HandlerErr != nil && last.HandlerError == ""
	if isNewState || isFirstOfHandler || text != s.item.reported && IsNoteDue(last, s.now()) {
		s.report(r)
		s.item.reported = text
	}
}

// report waits for a note, and reports whether one was written. If not, the call's next step tries again.
func (s *step) report(r *Report) bool {
	r.At, r.Since, r.Attempts = s.now(), s.item.since, s.item.attempts
	wrote, err := s.service.Decide(s.call, r)
	return wrote && err == nil
}

func (s *step) end(needsRetry bool) {
	if s.backlog.end(&s.item, needsRetry); !needsRetry && s.item.isDecision(s.now()) {
		s.retryDue.Store(true)
	}
	s.raise()
}
