package framework

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/stela-db/stela/services/state"
)

// parkBehind parks the inputs of a stream whose events or earlier inputs are parked, and returns the tasks that can be
// decided on.
func (s *session) parkBehind(stream string, tasks []task) []task {
	if s.core.parkedEvents.Load() == 0 && s.core.parkedInputs.Load() == 0 {
		return tasks
	}
	remaining := make([]task, 0, len(tasks))
	for _, t := range tasks {
		var parked bool
		var err error
		if t.record == nil || t.wasParked {
			// Commands and outcomes are submitted again by their callers, and a released input is still in the queue of
			// parked ones.
			if parked, err = s.core.isParked(stream); parked {
				t.callback(Result{}, ErrParked)
			}
		} else if parked, err = s.core.parkInput(state.Stream{Topic: s.definition.Topic, Key: stream}, t.record, ""); parked {
			t.markParked()
			t.callback(Result{}, nil)
		}
		if err != nil {
			s.fail(err)
			t.callback(Result{}, err)
			continue
		}
		if !parked {
			remaining = append(remaining, t)
		}
	}
	return remaining
}

// parkUndecidable decides on the inputs one by one and parks the one that fails.
func (s *session) parkUndecidable(ctx context.Context, stream string, tasks []task, cause error) {
	if len(tasks) > 1 {
		for i := range tasks {
			if errors.Is(cause, errLostEvents) { // no single input is to blame
				s.parkUndecidable(ctx, stream, tasks[i:i+1], cause)
			} else {
				s.decide(ctx, stream, tasks[i:i+1])
			}
		}
		return
	}
	t := tasks[0]
	s.logger.Error("cannot decide on the input", "stream", stream, "type", t.input.Type, "error", cause)
	if t.record == nil || t.wasParked {
		t.callback(Result{}, cause)
		return
	}
	_, err := s.core.parkInput(state.Stream{Topic: s.definition.Topic, Key: stream}, t.record, cause.Error())
	if err != nil {
		s.fail(err)
	}
	t.markParked()
	t.callback(Result{}, err)
}

// releaseParked decides on the parked inputs that can be decided on now, in the order of each stream. It ends with ctx.
func (s *session) releaseParked(ctx context.Context) {
	if s.core.parkedInputs.Load() == 0 {
		return
	}
	tx := s.core.Database().Begin()
	defer tx.Discard()
	slots := make(chan struct{}, maxActiveStreams)
	var wait sync.WaitGroup
	defer wait.Wait()
	for stream := range tx.ParkedStreams(state.ParkedInputs) {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		wait.Go(func() {
			defer func() { <-slots }()
			if err := s.releaseStream(ctx, stream); err != nil && ctx.Err() == nil {
				s.fail(err)
			}
		})
	}
}

// logLevel is higher for events that cannot be processed than for those queued behind them.
func logLevel(reason string) slog.Level {
	if reason == "" {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

func (s *session) releaseStream(ctx context.Context, stream state.Stream) error {
	for {
		page, err := s.core.parkedInputsOf(stream)
		if err != nil || len(page) == 0 {
			return err
		}
		var decided []state.RecordPosition
		for i := range page {
			ok, reason, err := s.decideParked(ctx, &page[i])
			if err != nil || !ok {
				return errors.Join(err, s.core.setParkReason(stream, page[i], reason), s.core.unparkInputs(stream, decided))
			}
			decided = append(decided, page[i].RecordPosition)
		}
		if err := s.core.unparkInputs(stream, decided); err != nil {
			return err
		}
	}
}

// decideParked decides on one parked input. It reports whether that was possible, or else the reason if the input is
// the cause.
func (s *session) decideParked(ctx context.Context, p *state.Parked) (ok bool, reason string, err error) {
	r, err := s.parkedRecord(ctx, p)
	if err != nil {
		return false, err.Error(), ctx.Err()
	}
	in, err := s.core.decode(&r)
	if reason := parkReason(&in, err); reason != "" {
		return false, reason, nil
	}
	stream := s.definition.streamFor(in)
	if stream == "" {
		return true, "", nil
	}
	finished := make(chan error, 1)
	s.queues.enqueue(stream, task{input: Input{StoredEvent: in}, record: &r, wasParked: true, callback: func(_ Result, err error) { finished <- err }})
	select {
	case err = <-finished:
	case <-ctx.Done():
		return false, "", context.Cause(ctx)
	}
	switch {
	case err == nil, errors.Is(err, errRejected):
		return true, "", nil
	case errors.Is(err, errUndecidable):
		return false, err.Error(), nil
	case errors.Is(err, ErrParked), errors.Is(err, ErrNotReady):
		return false, "", nil
	}
	return false, "", err
}
