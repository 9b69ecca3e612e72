package framework

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/calls"
)

// A callService is the calls.Service of one effect.
type callService struct {
	*env
	term     *atomic.Pointer[term]
	queues   *streamQueues
	effect   Effect
	warnings throttle
}

func newWorker(e *env, current *atomic.Pointer[term], queues *streamQueues, effect Effect) *calls.Worker {
	effect = effect.withDefaults()
	return calls.NewWorker(calls.Config{
		Name: effect.Name, Concurrency: effect.Concurrency, Rate: effect.Rate, Failures: effect.Failures,
		Timeout: effect.Timeout, Cooldown: effect.Cooldown, GiveUpAfter: effect.GiveUpAfter, Now: e.now,
	}, &callService{env: e, term: current, queues: queues, effect: effect})
}

// Read implements calls.Service.
func (s *callService) Read(streams []string, visit func(*calls.Call)) error {
	tx := s.core.Database().Begin()
	defer tx.Discard()
	declared, chosen := s.effect.declared, slices.Values(streams)
	if streams == nil {
		chosen = calls.Streams(tx, declared.stored())
	}
	for stream := range chosen {
		call := declared.next(tx, stream)
		if call.Pending > 0 {
			call.Holder = s.holderOf(stream)
		}
		visit(&call)
	}
	return tx.Err()
}

func (s *callService) holderOf(stream string) calls.Holder {
	switch t := s.term.Load(); {
	case !s.isWarm(stream) || !s.core.mayCall(stream):
		return calls.Nobody
	case !t.owns(stream):
		return calls.Other
	case len(t.owned) == int(t.partitions):
		return calls.Sole
	}
	return calls.Shared
}

// Send implements calls.Service.
func (s *callService) Send(ctx context.Context, call *calls.Call) (event.Event, error) {
	intent := intentOf(call)
	outcome, err := s.attempt(ctx, &intent)
	if call.Cause = intent.Cause; err == nil {
		s.counts.calls.Add(1)
	}
	return outcome, err
}

// Failed implements calls.Service.
func (s *callService) Failed(call *calls.Call, err error) {
	s.counts.callsFailed.Add(1)
	level := slog.LevelDebug
	if !errors.Is(err, ErrUndecided) && s.ctx.Err() == nil && s.warnings.allows(err.Error()) {
		level = slog.LevelWarn
	}
	s.logger.Log(s.ctx, level, "call failed", "service", s.definition.Name, "effect", s.effect.Name, "stream", call.Stream, "error", err)
}

// Decide implements calls.Service.
func (s *callService) Decide(call *calls.Call, outcome event.Event) (wrote bool, err error) {
	decided := make(chan struct{})
	s.queues.enqueue(call.Stream, task{input: s.effect.Input(intentOf(call), outcome), callback: func(result Result, failure error) {
		if wrote, err = result.Wrote, failure; wrote && result.Refusal != "" {
			s.counts.discardedCalls.Add(1)
		}
		close(decided)
	}})
	<-decided
	switch report, _ := outcome.(*calls.Report); {
	case report == nil:
	case report.Response != nil && errors.Is(err, errRejected): // The response is too large for the log.
		without := *report
		without.Response = nil
		return s.Decide(call, &without)
	case report.Cause != "" && wrote:
		s.logger.Warn("call given up", "service", s.definition.Name, "effect", s.effect.Name, "stream", call.Stream, "cause", report.Cause)
	}
	return wrote, err
}

// finishCalls starts no further attempt, and waits until the log has the results of those in flight.
func (g *groupMember) finishCalls() {
	var finishing sync.WaitGroup
	for _, w := range g.workers {
		finishing.Go(w.Finish)
	}
	finishing.Wait()
}

// addCalls adds a worker's calls to the status.
func (s *Status) addCalls(worker calls.Status) {
	s.PendingCalls += int64(worker.Pending)
	s.FailingCalls += int64(worker.Failing)
	s.PendingSeconds, s.QueuedSeconds = max(s.PendingSeconds, worker.Oldest.Seconds()), max(s.QueuedSeconds, worker.Queued.Seconds())
	for _, detail := range worker.Details {
		s.addDetail("%s", detail)
	}
}

func (e Effect) withDefaults() Effect {
	if e.Concurrency <= 0 {
		e.Concurrency = 16
	}
	if e.Timeout <= 0 {
		e.Timeout = 5 * time.Second
	}
	if e.Failures <= 0 {
		e.Failures = 5
	}
	if e.Cooldown <= 0 {
		e.Cooldown = 100 * time.Millisecond
	}
	return e
}

func intentOf(call *calls.Call) Intent {
	return Intent{Stream: call.Stream, Cause: call.Cause, Row: call.Request, isSettled: call.Note.IsSettled()}
}
