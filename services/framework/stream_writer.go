package framework

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"go.opentelemetry.io/otel/trace"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/inputs"
	"github.com/stela-db/stela/services/framework/internal/timers"
	"github.com/stela-db/stela/services/state"
)

// A Result is the result of an input.
type Result struct {
	// Wrote says that this input's events were appended. Appended is their position.
	Wrote    bool
	Appended client.AppendResult
	// Duplicate says that an input with this id and content had already taken effect, so nothing was appended.
	Duplicate bool
	// Refusal is the reason of a Decision to reject the input, or "". Like a decision to do nothing
	// about a command, it is based on all events that the stream had when the input arrived.
	Refusal string
	// Returned is the JSON that the handler of a command has passed to Decider.Return, or "".
	Returned string

	version   int64 // of the stream after this input, for CommandResponse
	keyReused bool  // submit returns ErrKeyReused in place of such a result
}

// A task is an input and the callback for its result.
type task struct {
	input Input
	// wasParked says that the input was parked before.
	wasParked bool
	// callback is called once, with the result or the reason why no decision was taken. A task without one only
	// wakes its stream.
	callback func(Result, error)
	// abandoned is closed once the sender of a command has given up. It is nil for other inputs.
	abandoned <-chan struct{}
	// onHold is called whenever the task begins to wait for a timer. It may be nil.
	onHold func()
	// span is that of the decision; nil without tracing.
	span trace.Span
}

func (t *task) isCommand() bool {
	_, isResponse := t.input.response()
	return t.input.record == nil && !isResponse
}

// streamQueues pass each stream its tasks in order.
type streamQueues struct{ *inputs.Queues[task] }

func newStreamQueues(ctx context.Context, work func(ctx context.Context, stream string, tasks []task)) *streamQueues {
	return &streamQueues{inputs.NewQueues(ctx, work)}
}

// enqueue queues a task. Once the queues are closed, it fails the task with ErrNotReady.
func (q *streamQueues) enqueue(stream string, t task) {
	if !q.Enqueue(stream, t) && t.callback != nil {
		go t.callback(Result{}, ErrNotReady) // The caller may hold a lock. The goroutine ends after the callback.
	}
}

// A streamWriter decides on the tasks of each stream, and appends the resulting events.
type streamWriter struct {
	*env
	folder  *folder
	shared  *sharedLog
	owns    func(stream string) bool
	replays *streamReplays // nil unless the entity is divided

	queues     *streamQueues
	holds      *timers.Holds[*task]
	keyFailure atomic.Pointer[error] // set while a decision is retried for want of the key topic
}

// submit queues an input for its stream and waits for the result. The input waits for no timer.
func (w *streamWriter) submit(ctx context.Context, stream string, in event.StoredEvent) (Result, error) {
	return w.submitInTurn(ctx, stream, Input{StoredEvent: in})
}

// command is submit for an input that follows the timers which are due at its decision.
func (w *streamWriter) command(ctx context.Context, stream string, in Input) (Result, error) {
	in.turn = timers.Turn{At: w.now(), Deadline: time.Now().Add(maxTimerWait)}
	return w.submitInTurn(ctx, stream, in)
}

func (w *streamWriter) submitInTurn(ctx context.Context, stream string, in Input) (Result, error) {
	type outcome struct {
		result Result
		err    error
	}
	if in.ID == "" {
		// Otherwise the events of all such commands would have the same id, and the log could take
		// one for a repetition of another.
		in.ID = uuid.NewString()
	}
	finished := make(chan outcome, 1)
	w.queues.enqueue(stream, task{
		input:     in,
		abandoned: ctx.Done(),
		callback:  func(result Result, err error) { finished <- outcome{result, err} },
	})
	select {
	case o := <-finished:
		if o.result.keyReused {
			return Result{}, ErrKeyReused
		}
		return o.result, o.err
	case <-ctx.Done():
		return Result{}, context.Cause(ctx)
	}
}

// submitInitial submits the commands of Config.First. A due timer needs the inputs, which are read only after the
// start. The first command that has to wait for one therefore continues in the background, with those after it.
func (w *streamWriter) submitInitial(ctx context.Context, commands []event.StoredEvent) error {
	left, err := w.tryInitial(ctx, commands)
	if len(left) > 0 {
		w.background.start(func() {
			for len(left) > 0 && sleep.For(w.ctx, retryBackoff) == nil {
				left, _ = w.tryInitial(w.ctx, left) // A decision that fails has ended the session itself.
			}
		})
	}
	return err
}

// tryInitial submits commands up to the first whose stream has a due timer, and returns those that are left.
func (w *streamWriter) tryInitial(ctx context.Context, commands []event.StoredEvent) ([]event.StoredEvent, error) {
	for i, in := range commands {
		turn := timers.Turn{At: w.now(), Deadline: time.Now()}
		result, err := w.submitInTurn(ctx, w.definition.streamOf(in), Input{StoredEvent: in, turn: turn})
		if errors.Is(err, errTimerDue) {
			return commands[i:], nil
		}
		if result.Refusal != "" {
			w.logger.Warn("start command rejected", "service", w.definition.Name, "type", in.Type, "reason", result.Refusal)
		}
		if errors.Is(err, ErrParked) || errors.Is(err, errUndecidable) || errors.Is(err, errRejected) || errors.Is(err, ErrKeyReused) { // the next start submits it again
			w.logger.Warn("start command skipped", "service", w.definition.Name, "type", in.Type, "error", err)
			continue
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// decide drafts a decision, appends its events and waits until they are folded. It retries until that succeeds or the
// session ends.
func (w *streamWriter) decide(ctx context.Context, stream string, tasks []task) {
	if tasks = w.holdBehind(stream, w.parkBehind(stream, tasks)); len(tasks) == 0 {
		return
	}
	var keyFailure *error
	results, err := w.decideOnce(ctx, stream, tasks)
	for ; ctx.Err() == nil; results, err = w.decideOnce(ctx, stream, tasks) {
		if errors.Is(err, errConflict) {
			w.counts.conflicts.Add(1)
			continue
		}
		if errors.Is(err, errReplay) {
			w.notices.reportStall("streams of other instances cannot be replayed, so their commands wait; see 'stela cluster health'")
			if tasks = withoutAbandoned(tasks); len(tasks) == 0 {
				return
			}
			_ = sleep.For(ctx, retryBackoff) // The next attempt returns the error.
			continue
		}
		if !isRetriable(err) {
			break
		}
		if errors.Is(err, personal.ErrUnavailable) {
			keyFailure = new(err)
			w.keyFailure.Store(keyFailure)
		}
		w.logger.Warn("append not accepted yet, retrying", "service", w.definition.Name, "error", err)
		if sleep.For(ctx, retryBackoff) != nil {
			break
		}
	}
	w.keyFailure.CompareAndSwap(keyFailure, nil)
	if errors.Is(err, ErrParked) {
		if w.isWarm(stream) { // That happened since decide started.
			w.decide(ctx, stream, tasks)
		} else {
			w.parkUnheld(ctx, stream, tasks)
		}
		return
	}
	if errors.Is(err, errUndecidable) {
		w.parkUndecidable(ctx, stream, tasks, err)
		return
	}
	var rejected *client.StatusError
	if errors.As(err, &rejected) && isInputError(rejected.Kind) {
		if len(tasks) > 1 {
			for i := range tasks {
				w.decide(ctx, stream, tasks[i:i+1])
			}
			return
		}
		w.logger.Warn("input rejected: the log rejected the resulting events", "stream", stream, "type", tasks[0].input.Type, "error", err)
		record := w.core.rejection(&tasks[0].input, err.Error())
		if err = w.core.SaveCheckpoint(nil, []state.RejectedInput{record}); err == nil {
			tasks[0].callback(Result{}, fmt.Errorf("%w: %w", errRejected, rejected))
			return
		}
	}
	if err != nil && ctx.Err() == nil {
		w.fail(err)
	}
	for i, t := range tasks {
		if err != nil {
			t.callback(Result{}, err)
			continue
		}
		if i == len(results) {
			w.hold(stream, t)
			w.decide(ctx, stream, tasks[i+1:])
			return
		}
		t.callback(results[i], nil)
	}
}

// withoutAbandoned ends the commands whose senders have given up, so that they do not pile up during an outage.
func withoutAbandoned(tasks []task) []task {
	return slices.DeleteFunc(slices.Clone(tasks), func(t task) bool {
		if !t.isAbandoned() {
			return false
		}
		t.callback(Result{}, ErrNotReady)
		return true
	})
}

func (t *task) isAbandoned() bool {
	select {
	case <-t.abandoned:
		return true
	default:
		return false
	}
}

var (
	errConflict = errors.New("the stream has another version")
	// errRejected says that an input was processed without a result.
	errRejected = errors.New("input rejected")
	// errLostEvents says that a stream has a gap, which fails every decision on it.
	errLostEvents = fmt.Errorf("%w: the log has lost events", errUndecidable)
)

// isRetriable reports whether a rejection is temporary and not caused by the input: a node does not know a new topic
// yet, a clock is wrong, or the history has changed, for which the monitor is about to end the session.
func isRetriable(err error) bool {
	var rejected *client.StatusError
	return client.IsUnknownTopic(err) || errors.Is(err, client.ErrLostHistory) || errors.As(err, &rejected) && rejected.Kind == "invalid-time"
}

// isInputError reports whether a rejection is caused by the input alone, which must not block later ones. Any other
// rejection ends the service, since other inputs would fail too.
func isInputError(kind string) bool {
	switch kind {
	case "events-too-large", "body-too-large", "head-too-large", "invalid-event", "bad-request":
		return true
	}
	return false
}

// decideOnce returns one result per task, up to the first that has to wait for a timer. It reports and records nothing
// that is based on a state which the log has not confirmed.
func (w *streamWriter) decideOnce(ctx context.Context, stream string, tasks []task) ([]Result, error) {
	if ctx.Err() != nil { // An earlier input may have no decision, and a watermark must not pass it.
		return nil, context.Cause(ctx)
	}
	batch := make([]*Input, len(tasks))
	for i := range tasks {
		batch[i] = &tasks[i].input
	}
	view, err := w.open(ctx, stream, false)
	if err != nil {
		return nil, err
	}
	defer view.close()
	draft, err := view.state().decide(ctx, stream, batch, w.now())
	if err == nil && draft.needsConfirmation() {
		if err = view.catchUp(ctx); err == nil {
			draft, err = view.state().decide(ctx, stream, batch, w.now())
		}
	}
	if err == nil {
		err = w.confirmBackfills(ctx, &draft)
	}
	var appended client.AppendResult
	if err == nil && len(draft.Events) > 0 {
		appended, err = w.appendDraft(appendContext(ctx, &draft, tasks), view, &draft)
	}
	if err != nil {
		return nil, err
	}
	w.core.Confirm(&draft)
	results := make([]Result, len(draft.Verdicts))
	rejected := w.reportBackfills(&draft)
	version := int64(draft.Expected) + int64(draft.Backfilled)
	appended.FirstVersion += int64(draft.Backfilled)
	appended.FirstOffset += int64(draft.Backfilled)
	for i, verdict := range draft.Verdicts {
		version += int64(verdict.Events)
		results[i] = Result{Wrote: verdict.Events > 0, Duplicate: verdict.Duplicate, Refusal: verdict.Refusal, Returned: verdict.Returned, version: version, keyReused: verdict.KeyReused}
		if n := int64(verdict.Events); n > 0 {
			appended.LastVersion = appended.FirstVersion + n - 1
			results[i].Appended = appended
			appended.FirstVersion += n
			appended.FirstOffset += n
		}
		if in := batch[i]; verdict.Refusal != "" && (!tasks[i].isCommand() || verdict.Events > 0) { // a command's caller gets the reason, but a timer that has ended has none
			if in.Time.IsZero() {
				in.Time = w.now().UTC()
			}
			if in.isTimer() && verdict.Events > 0 {
				w.counts.refusedTimers.Add(1)
			}
			w.logger.Warn("input rejected", "service", w.definition.Name, "stream", stream, "type", in.Type, "topic", in.Topic, "partition", in.Partition, "offset", in.Offset, "reason", verdict.Refusal)
			rejected = append(rejected, w.core.rejection(in, verdict.Refusal))
			if at := results[i].Appended; in.record == nil && results[i].Wrote {
				end := state.RecordPosition{Topic: w.definition.Topic, Partition: at.Partition, Offset: at.FirstOffset}
				rejected[len(rejected)-1].End = end
			}
			if in.record == nil && view.state() != w.core { // This instance would not see the stream's erasure.
				rejected[len(rejected)-1].Preview = ""
			}
		}
	}
	if len(rejected) > 0 {
		err = w.core.SaveCheckpoint(nil, rejected)
	}
	return results, err
}

// needsConfirmation reports whether a draft has a result that a stale state could have caused, and
// no append whose expected version would reveal that.
func (d *Draft) needsConfirmation() bool {
	return len(d.Events) == 0 && slices.ContainsFunc(d.Verdicts, func(v Verdict) bool { return !v.Duplicate })
}

// appendDraft appends the events of a draft and waits until they are folded.
func (w *streamWriter) appendDraft(ctx context.Context, view streamView, draft *Draft) (client.AppendResult, error) {
	appended, err := w.client.Stream(w.definition.Topic, draft.Stream).Append(ctx, draft.Expected, draft.Events...)
	var conflict *client.ConflictError
	switch {
	case errors.As(err, &conflict):
		if conflict.Actual <= int64(draft.Expected) {
			return appended, fmt.Errorf("%s: local state is ahead of the log: %w; delete its directory to rebuild it%s", w.definition.Name, err, w.definition.lossHint())
		}
		return appended, view.awaitVersion(ctx, conflict.Actual)
	case err != nil:
		return appended, fmt.Errorf("%s: %w", w.definition.Name, err)
	}
	w.counts.appended.Add(int64(len(draft.Events)))
	if err := view.awaitAppend(ctx, appended); err != nil || !appended.Duplicate {
		return appended, err
	}
	w.counts.duplicates.Add(1)
	own, err := view.state().isOwnAppend(draft)
	if err == nil && !own {
		err = errConflict
	}
	return appended, err
}
