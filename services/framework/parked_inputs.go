package framework

import (
	"context"
	"errors"
	"log/slog"

	"github.com/stela-db/stela/services/state"
)

// parkBehind parks the inputs of a stream whose events or earlier inputs are parked, and returns the tasks that can be
// decided on.
func (w *streamWriter) parkBehind(stream string, tasks []task) []task {
	if w.core.lot.IsEmpty() {
		return tasks
	}
	remaining := make([]task, 0, len(tasks))
	for _, t := range tasks {
		var parked bool
		var err error
		if t.input.record == nil || t.wasParked {
			// Commands and outcomes are submitted again by their callers, and a released input is still in the queue of
			// parked ones.
			if parked, err = w.core.isParked(stream); parked {
				t.callback(Result{}, ErrParked)
			}
		} else if parked, err = w.core.parkInput(state.Stream{Topic: w.definition.Topic, Key: stream}, t.input.record, "", []byte(stream)); parked {
			t.markParked()
			t.callback(Result{}, nil)
		}
		if err != nil {
			w.fail(err)
			t.callback(Result{}, err)
			continue
		}
		if !parked {
			remaining = append(remaining, t)
		}
	}
	return remaining
}

// parkUnheld is parkBehind for a stream whose parked events are not in the database. Its inputs are those of a term that has ended.
func (w *streamWriter) parkUnheld(ctx context.Context, stream string, tasks []task) {
	for i := range tasks {
		if tasks[i].input.record == nil {
			tasks[i].callback(Result{}, ErrParked)
		} else {
			w.parkUndecidable(ctx, stream, tasks[i:i+1], ErrParked)
		}
	}
}

// parkUndecidable decides on the inputs one by one and parks the one that fails.
func (w *streamWriter) parkUndecidable(ctx context.Context, stream string, tasks []task, cause error) {
	if len(tasks) > 1 {
		for i := range tasks {
			if errors.Is(cause, errLostEvents) { // no single input is to blame
				w.parkUndecidable(ctx, stream, tasks[i:i+1], cause)
			} else {
				w.decide(ctx, stream, tasks[i:i+1])
			}
		}
		return
	}
	t := tasks[0]
	w.logger.Error("cannot decide on the input", "stream", stream, "type", t.input.Type, "error", cause)
	if t.input.record == nil || t.wasParked {
		t.callback(Result{}, cause)
		return
	}
	_, err := w.core.parkInput(state.Stream{Topic: w.definition.Topic, Key: stream}, t.input.record, cause.Error(), []byte(stream))
	if err != nil {
		w.fail(err)
	}
	t.markParked()
	t.callback(Result{}, err)
}

// logLevel is higher for events that cannot be processed than for those queued behind them.
func logLevel(reason string) slog.Level {
	if reason == "" {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}
