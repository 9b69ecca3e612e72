package framework

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework/internal/inputs"
	"github.com/stela-db/stela/services/framework/internal/timers"
	"github.com/stela-db/stela/services/state"
)

// maxTimerWait is how long a command waits for a due timer. It outlasts the takeover from a dead instance.
const maxTimerWait = 6 * time.Second

var (
	errTimerDue         = fmt.Errorf("%w: a timer of the stream is due, and waits for earlier inputs", ErrNotReady)
	errWaitsForParked   = errors.New("the timer waits for a parked input")
	errStopsBeforeTimer = fmt.Errorf("%w: it stops before a timer of the stream has fired", ErrNotReady)
)

// timerInput returns the input for the decision on a timer.
func timerInput(t *timers.Timer) Input {
	return Input{
		turn:      t.Turn(),
		Partition: -1, Offset: -1, Version: -1, Stream: t.Stream, Type: t.Declared, Time: t.Due.UTC(),
		ID: t.Key, Correlation: t.Correlation, TraceParent: t.TraceParent, Data: named{t.Declared, dueTimer{*t}},
	}
}

func (in *Input) timer() (timers.Timer, bool) {
	data, _ := in.Data.(named)
	due, isTimer := data.value.(dueTimer)
	return due.Timer, isTimer
}

func (in *Input) isTimer() bool {
	_, isTimer := in.timer()
	return isTimer
}

// recordTurn returns the turn of an input from a topic. Its writer's clock may be ahead, and must not make a timer early.
func (in *Input) recordTurn(now time.Time) timers.Turn {
	turn := timers.Turn{At: in.record.Time, Topic: in.record.Topic, Partition: in.record.Partition}
	if turn.At.After(now) || turn.At.IsZero() {
		turn.At = now
	}
	return turn
}

// TimersBefore yields the inputs of the timers that have to fire before a stream decides on an input at a time. Decide
// leaves that order to its caller, which folds the decision on each timer before it takes the next. A timer that stays
// pending is not yielded again.
func (c *Core) TimersBefore(stream string, in Input, now time.Time) iter.Seq2[Input, error] {
	return func(yield func(Input, error) bool) {
		turn := timers.Turn{At: now}
		switch _, isResponse := in.response(); {
		case isResponse:
			return
		case in.record != nil:
			turn = in.recordTurn(now)
		case in.isTimer():
			turn = in.turn
		}
		for {
			tx := c.database.Begin()
			order := c.orderOf(tx, stream, now)
			isBlocked, err := order.Blocks(&turn), tx.Err()
			if tx.Discard(); err != nil {
				yield(Input{}, err)
			}
			if err != nil || !isBlocked || !yield(timerInput(turn.Behind), nil) {
				return
			}
			turn.Pass(*turn.Behind)
		}
	}
}

func (c *Core) orderOf(tx *state.Tx, stream string, now time.Time) timers.Order {
	return timers.Order{Tx: tx, Names: c.timers, Stream: stream, Now: now, HasParked: c.hasParkedInput}
}

// Turn implements timers.Task.
func (t *task) Turn() *timers.Turn { return &t.input.turn }

// decideInTurn is the work of the stream queues.
func (w *streamWriter) decideInTurn(ctx context.Context, stream string, tasks []task) {
	count := len(tasks)
	tasks = slices.DeleteFunc(tasks, func(t task) bool { return t.callback == nil }) // Those only wake the stream.
	endSpans := w.startSpans(tasks)
	defer endSpans()
	if len(w.core.timers) > 0 {
		tasks = w.inTurn(stream, tasks, len(tasks) < count)
	}
	for batch := range slices.Chunk(tasks, inputs.MaxBatch) {
		w.decide(ctx, stream, batch)
	}
}

// inTurn gives new tasks their turns. If a timer is among them, or if the stream was woken, the held tasks join them.
// A command thus shares the decision time of its timer. In a later decision, the next timer might be due already.
func (w *streamWriter) inTurn(stream string, tasks []task, isWoken bool) []task {
	now, isOwner := w.now(), w.owns(stream)
	var queued []timers.Timer
	for i := range tasks {
		in := &tasks[i].input
		if in.record != nil {
			in.turn = in.recordTurn(now)
		} else if timer, isTimer := in.timer(); isTimer {
			queued = append(queued, timer)
		}
		in.turn.IsOwner = isOwner
		in.turn.Advance(now)
	}
	if !isWoken && len(queued) == 0 {
		return tasks
	}
	all := w.holds.Take(stream, queued)
	if len(all) == 0 && len(tasks) == 1 { // A punctual timer is usually alone.
		return tasks
	}
	for _, held := range all {
		held.input.turn.IsOwner = isOwner
		held.input.turn.Advance(now)
	}
	for i := range tasks {
		all = append(all, &tasks[i])
	}
	timers.Sort(all)
	sorted := make([]task, len(all))
	for i, t := range all {
		sorted[i] = *t
	}
	return sorted
}

// holdBehind holds the tasks that must not overtake held ones, ends the timers that wait for a parked input, and
// returns the other tasks.
func (w *streamWriter) holdBehind(stream string, tasks []task) []task {
	if len(w.core.timers) == 0 || w.holds.Len() == 0 && w.core.lot.Inputs() == 0 {
		return tasks
	}
	tx := w.core.database.Begin()
	defer tx.Discard()
	remaining := make([]task, 0, len(tasks))
	for i := range tasks {
		switch t := &tasks[i]; {
		case t.input.isTimer() && w.core.hasParkedInput(tx, stream, t.input.Time):
			t.callback(Result{}, errWaitsForParked)
		case !w.holds.Blocks(stream, t.Turn()):
			remaining = append(remaining, *t)
		default:
			w.hold(stream, *t)
		}
	}
	return remaining
}

// hold lets a task wait for a timer, unless it is a command whose time is up.
func (w *streamWriter) hold(stream string, t task) {
	if deadline := t.input.turn.Deadline; !deadline.IsZero() && !time.Now().Before(deadline) || t.isAbandoned() {
		t.callback(Result{}, errTimerDue)
		return
	}
	if t.onHold != nil {
		t.onHold()
	}
	w.holds.Add(stream, &t)
}

// fire queues a timer. The queue logs a failure, and the timer then stays pending.
func (w *streamWriter) fire(t timers.Timer, done func(failed bool)) {
	w.queues.enqueue(t.Stream, task{input: timerInput(&t), callback: func(_ Result, err error) {
		failed := errors.Is(err, errUndecidable) || errors.Is(err, errRejected)
		if !failed && !errors.Is(err, errWaitsForParked) {
			done(false)
			return
		}
		// If the note cannot be written, the timer's next turn tries again.
		w.queues.enqueue(t.Stream, task{input: (&stuckTimer{t, err}).input(w.now()), callback: func(Result, error) { done(failed) }})
	}})
}

// newHolds returns the holds of the writer's queues.
func (w *streamWriter) newHolds(horizon *timers.Horizon) *timers.Holds[*task] {
	fire := func(t timers.Timer) { w.fire(t, func(bool) {}) }
	return timers.NewHolds[*task](horizon, fire, func(stream string) { w.queues.enqueue(stream, task{}) })
}

// close ends all tasks, and rejects further ones.
func (w *streamWriter) close() {
	w.queues.Close()
	for _, t := range w.holds.Close() {
		t.callback(Result{}, errStopsBeforeTimer)
	}
}

// hasParkedInput reports whether an input that was written before a time waits for a stream. An input that cannot be
// decoded names no stream, so its key stands for one.
func (c *Core) hasParkedInput(tx *state.Tx, stream string, before time.Time) bool {
	if c.lot.Inputs() == 0 {
		return false
	}
	for _, topic := range append([]string{c.definition.Topic}, c.definition.Inputs...) {
		for p := range tx.Parked(state.ParkedInputs, state.Stream{Topic: topic, Key: stream}) {
			if p.Time.Before(before) {
				return true
			}
		}
	}
	return tx.Err() != nil
}
