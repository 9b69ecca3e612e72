package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/state"
)

// Limits of the stream queues.
const (
	maxBatchInputs   = 500 // decided on and appended together
	maxActiveStreams = 512 // processed concurrently; the client sends their appends in shared requests
)

// A Result is the result of an input.
type Result struct {
	// Wrote says that this input's events were appended. Appended is their position.
	Wrote    bool
	Appended client.AppendResult
	// Duplicate says that an input with this id had already taken effect, so nothing was appended.
	Duplicate bool
	// Refusal is the reason of a Decision to reject the input, or "". Like a decision to do nothing
	// about a command, it is based on all events that the stream had when the input arrived.
	Refusal string
}

// A task is an input and the callback for its result.
type task struct {
	input Input
	// wasParked says that the input was parked before.
	wasParked bool
	// callback is called once, with the result or the reason why no decision was taken.
	callback func(Result, error)
	// span is that of the decision; nil without tracing.
	span trace.Span
}

func (t *task) isCommand() bool {
	_, isResponse := t.input.response()
	return t.input.record == nil && !t.input.Outcome && !isResponse
}

// streamQueues process the inputs of one stream in order, and different streams concurrently. An idle stream uses no
// memory.
type streamQueues struct {
	ctx    context.Context // of the session; work returns when it ends
	work   func(ctx context.Context, stream string, tasks []task)
	active chan struct{} // one slot per stream in progress
	idle   chan struct{} // one slot per goroutine that waits for next
	next   chan string   // passes a stream to such a goroutine
	wait   sync.WaitGroup

	mu     sync.Mutex // guards queues, closed
	queues map[string][]task
	closed bool
}

func newStreamQueues(ctx context.Context, work func(ctx context.Context, stream string, tasks []task)) *streamQueues {
	return &streamQueues{
		ctx: ctx, work: work, queues: map[string][]task{},
		active: make(chan struct{}, maxActiveStreams), idle: make(chan struct{}, maxActiveStreams), next: make(chan string),
	}
}

// enqueue queues a task. It may start a goroutine, which close waits for.
func (q *streamQueues) enqueue(stream string, t task) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		go t.callback(Result{}, ErrNotReady) // outside the lock; ends after the callback
		return
	}
	queue, running := q.queues[stream]
	q.queues[stream] = append(queue, t)
	if running {
		return
	}
	select {
	case q.next <- stream:
	default:
		q.wait.Go(func() { q.runStreams(stream) })
	}
}

// runStreams processes a stream and then waits for others, because growing the stack of a new
// goroutine costs a fifth of a decision.
func (q *streamQueues) runStreams(stream string) {
	for more := true; more; <-q.idle {
		growStack(0)
		q.run(stream)
		select {
		case q.idle <- struct{}{}:
			stream, more = <-q.next
		default:
			return
		}
	}
}

// close rejects further tasks and waits for the queued ones.
func (q *streamQueues) close() {
	q.mu.Lock()
	q.closed = true
	close(q.next)
	q.mu.Unlock()
	q.wait.Wait()
}

func (q *streamQueues) run(stream string) {
	q.active <- struct{}{}
	defer func() { <-q.active }()
	for {
		tasks := q.nextBatch(stream)
		if len(tasks) == 0 {
			return
		}
		q.work(q.ctx, stream, tasks)
	}
}

// nextBatch removes and returns the next tasks of a stream. If there are none, it removes the stream.
func (q *streamQueues) nextBatch(stream string) []task {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue := q.queues[stream]
	if len(queue) == 0 {
		delete(q.queues, stream)
		return nil
	}
	n := min(len(queue), maxBatchInputs)
	q.queues[stream] = queue[n:]
	return queue[:n:n]
}

// decide drafts a decision, appends its events and waits until they are folded. It retries until that succeeds or the
// session ends.
func (s *session) decide(ctx context.Context, stream string, tasks []task) {
	if tasks = s.parkBehind(stream, tasks); len(tasks) == 0 {
		return
	}
	var keyFailure *error
	results, err := s.decideOnce(ctx, stream, tasks)
	for ; ctx.Err() == nil; results, err = s.decideOnce(ctx, stream, tasks) {
		if errors.Is(err, errConflict) {
			s.counts.conflicts.Add(1)
			continue
		}
		if !isRetriable(err) {
			break
		}
		if errors.Is(err, personal.ErrUnavailable) {
			keyFailure = new(err)
			s.keyFailure.Store(keyFailure)
		}
		s.logger.Warn("append not accepted yet, retrying", "service", s.definition.Name, "error", err)
		if sleep(ctx, retryBackoff) != nil {
			break
		}
	}
	s.keyFailure.CompareAndSwap(keyFailure, nil)
	if errors.Is(err, ErrParked) { // since decide started
		s.decide(ctx, stream, tasks)
		return
	}
	if errors.Is(err, errUndecidable) {
		s.parkUndecidable(ctx, stream, tasks, err)
		return
	}
	var rejected *client.StatusError
	if errors.As(err, &rejected) && isInputError(rejected.Kind) {
		if len(tasks) > 1 {
			for i := range tasks {
				s.decide(ctx, stream, tasks[i:i+1])
			}
			return
		}
		s.logger.Warn("input rejected: the log rejected the resulting events", "stream", stream, "type", tasks[0].input.Type, "error", err)
		record := s.core.rejection(&tasks[0].input, err.Error())
		if err = s.core.SaveCheckpoint(nil, []state.RejectedInput{record}); err == nil {
			tasks[0].callback(Result{}, fmt.Errorf("%w: %w", errRejected, rejected))
			return
		}
	}
	if err != nil && ctx.Err() == nil {
		s.fail(err)
	}
	for i, t := range tasks {
		if err != nil {
			t.callback(Result{}, err)
			continue
		}
		t.callback(results[i], nil)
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

// decideOnce returns one result per task. It reports and records nothing that is based on a state
// which the log has not confirmed.
func (s *session) decideOnce(ctx context.Context, stream string, tasks []task) ([]Result, error) {
	if ctx.Err() != nil { // An earlier input may have no decision, and a watermark must not pass it.
		return nil, context.Cause(ctx)
	}
	inputs := make([]*Input, len(tasks))
	for i := range tasks {
		inputs[i] = &tasks[i].input
	}
	draft, err := s.core.decide(ctx, stream, inputs, s.now())
	if err == nil && draft.needsConfirmation() {
		if err = s.catchUp(ctx); err == nil {
			draft, err = s.core.decide(ctx, stream, inputs, s.now())
		}
	}
	var appended client.AppendResult
	if err == nil && len(draft.Events) > 0 {
		appended, err = s.appendDraft(appendContext(ctx, &draft, tasks), &draft, inputs)
	}
	if err != nil {
		return nil, err
	}
	s.core.Confirm(&draft)
	results := make([]Result, len(tasks))
	var rejected []state.RejectedInput
	for i, verdict := range draft.Verdicts {
		results[i] = Result{Wrote: verdict.Events > 0, Duplicate: verdict.Duplicate, Refusal: verdict.Refusal}
		if n := int64(verdict.Events); n > 0 {
			appended.LastVersion = appended.FirstVersion + n - 1
			results[i].Appended = appended
			appended.FirstVersion += n
			appended.FirstOffset += n
		}
		if in := inputs[i]; verdict.Refusal != "" && !tasks[i].isCommand() { // a command's caller gets the reason
			if in.Time.IsZero() {
				in.Time = s.now().UTC()
			}
			s.logger.Warn("input rejected", "service", s.definition.Name, "stream", stream, "type", in.Type, "topic", in.Topic, "partition", in.Partition, "offset", in.Offset, "reason", verdict.Refusal)
			rejected = append(rejected, s.core.rejection(in, verdict.Refusal))
		}
	}
	if len(rejected) > 0 {
		err = s.core.SaveCheckpoint(nil, rejected)
	}
	return results, err
}

// needsConfirmation reports whether a draft has a result that a stale state could have caused, and
// no append whose expected version would reveal that.
func (d *Draft) needsConfirmation() bool {
	return len(d.Events) == 0 && slices.ContainsFunc(d.Verdicts, func(v Verdict) bool { return !v.Duplicate })
}

// catchUps lets all streams that wait for catchUp share one request.
type catchUps struct {
	started  atomic.Int64  // numbers the requests
	turn     chan struct{} // has an element while one runs, and guards finished
	finished int64         // the number of the last one that has succeeded
}

// catchUp waits until the state has every event that the service's topic has now.
func (s *session) catchUp(ctx context.Context) error {
	c := &s.catchUps
	before := c.started.Load()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if c.finished > before {
		return nil
	}
	number := c.started.Add(1)
	end, err := s.awaitEndOffsets(ctx, []string{s.definition.Topic}, nil)
	if err == nil {
		err = s.folded.awaitOffsets(ctx, end)
	}
	if err == nil {
		c.finished = number
	}
	return err
}

// appendDraft appends the events of a draft and waits until they are folded.
func (s *session) appendDraft(ctx context.Context, draft *Draft, inputs []*Input) (client.AppendResult, error) {
	topic := s.definition.Topic
	appended, err := s.client.Stream(topic, draft.Stream).Append(ctx, draft.Expected, draft.Events...)
	var conflict *client.ConflictError
	switch {
	case errors.As(err, &conflict):
		if conflict.Actual <= int64(draft.Expected) {
			return appended, fmt.Errorf("%s: local state is ahead of the log: %w; delete its directory to rebuild it%s", s.definition.Name, err, s.definition.lossHint("a loss of events"))
		}
		return appended, s.awaitVersion(ctx, draft.Stream, conflict.Actual)
	case err != nil:
		return appended, fmt.Errorf("%s: %w", s.definition.Name, err)
	}
	s.counts.appended.Add(int64(len(draft.Events)))
	if err := s.folded.awaitOffset(ctx, topic, appended.Partition, appended.LastOffset()+1); err != nil || !appended.Duplicate {
		return appended, err
	}
	s.counts.duplicates.Add(1)
	own, err := s.core.isOwnAppend(draft, inputs)
	if err == nil && !own {
		err = errConflict
	}
	return appended, err
}

// awaitVersion waits until the stream was folded up to a version that another writer appended, and returns errConflict.
func (s *session) awaitVersion(ctx context.Context, stream string, version int64) error {
	var end client.Offsets // of the topic after the conflict; asked for only if the wait is long
	isFolded := func(offsets client.Offsets) (bool, error) {
		folded, err := s.core.Version(stream)
		if err == nil && folded < version && end != nil && offsets.Includes(end) {
			err = fmt.Errorf("%s: %w: stream %q is at version %d and has %d events", s.definition.Name, errLostEvents, stream, version, folded+1)
		}
		return folded >= version, err
	}
	for {
		limited, cancel := context.WithTimeout(ctx, monitorInterval)
		err := s.folded.wait(limited, isFolded)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return cmp.Or(err, errConflict)
		}
		if end == nil {
			limited, cancel := context.WithTimeout(ctx, monitorTimeout)
			end, _ = s.client.EndOffsets(limited, s.definition.Topic) // the monitor reports a log that does not respond
			cancel()
		}
	}
}
