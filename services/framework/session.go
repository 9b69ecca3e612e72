package framework

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// Limits of a session.
const (
	maxFoldRecords = 1000                   // folded in one transaction
	maxOpenInputs  = 1024                   // inputs read and not processed yet
	inputPoll      = 256                    // inputs per poll
	prefetchBytes  = 1 << 20                // size of a fetch response
	syncPeriod     = 200 * time.Millisecond // a crash of the machine repeats the folds of this time
	syncRecords    = 1000                   // likewise
	retryBackoff   = 250 * time.Millisecond
)

// counts are the metrics of a service over all its sessions.
type counts struct {
	folded, appended, decided atomic.Int64 // events folded and appended, inputs decided
	conflicts, duplicates     atomic.Int64
	calls, callsFailed        atomic.Int64
}

// A session runs a service on one open database.
type session struct {
	definition      *Definition
	client          *client.Client
	core            *Core
	logger          *slog.Logger
	now             func() time.Time
	counts          *counts
	initialCommands []event.StoredEvent // submitted before the inputs

	folded  *foldPosition
	monitor logMonitor
	inputs  *tracker
	queues  *streamQueues
	workers []*worker
	alarm   alarm
	// background has the rebuilds and replays, which end with the session.
	background background
	slots      chan struct{} // one per open input
	ready      atomic.Bool   // the own topic was folded up to its end at the start; written by run
	target     atomic.Int64  // number of events below that end; written by run

	topicIDs sync.Map // the id that each topic had when the session began to read it

	keyFailure atomic.Pointer[error] // set while a decision is retried for want of the key topic

	unsynced atomic.Int64 // records folded since the last sync; written by fold and sync

	failOnce sync.Once // for cancel with a cause
	cancel   context.CancelCauseFunc
}

// background has goroutines that start at any time during a session and end with it.
type background struct {
	wait sync.WaitGroup

	mu     sync.Mutex // guards closed
	closed bool
}

// start runs work in a goroutine unless the session is ending.
func (b *background) start(work func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.closed {
		b.wait.Go(work)
	}
	return !b.closed
}

// close prevents further starts and waits for the running goroutines.
func (b *background) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.wait.Wait()
}

// fail ends the session with err.
func (s *session) fail(err error) { s.failOnce.Do(func() { s.cancel(err) }) }

// run runs the session until ctx ends, and then returns nil, or until an error. All goroutines have ended when it
// returns; the database is synced and open.
func (s *session) run(outer context.Context) error {
	ctx, cancel := context.WithCancelCause(outer)
	defer cancel(nil)
	s.cancel = cancel
	s.queues = newStreamQueues(ctx, s.decide)
	s.fail(s.work(ctx))
	s.queues.close()
	s.background.close()
	cause := context.Cause(ctx) // the first error, or the end of outer
	if outer.Err() != nil && errors.Is(cause, context.Cause(outer)) {
		cause = nil
	}
	return errors.Join(cause, s.flushCheckpoints())
}

func (s *session) work(ctx context.Context) error {
	if err := s.bindFoldedTopics(ctx); err != nil {
		return err
	}
	tx := s.core.Database().Begin()
	folded := tx.Folded()
	tx.Discard()
	if err := tx.Err(); err != nil {
		return err
	}
	end, err := s.awaitEndOffsets(ctx, s.definition.foldedTopics(), folded)
	if err != nil {
		return err
	}
	s.target.Store(end.Events())
	if err := s.recoverCauses(ctx); err != nil {
		return err
	}
	reader, err := s.reader(atCheckpoints(end, folded))
	if err != nil {
		return err
	}
	var wait sync.WaitGroup
	defer wait.Wait()
	defer reader.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wait.Go(func() { s.runFold(ctx, reader) })
	wait.Go(func() { s.runSync(ctx) })
	wait.Go(func() { s.watchLog(ctx) })
	if err := s.folded.awaitOffsets(ctx, end); err != nil {
		return err
	}
	for _, in := range s.initialCommands {
		result, err := s.submit(ctx, s.definition.Stream(in), in)
		if result.Refusal != "" {
			s.logger.Warn("start command rejected", "service", s.definition.Name, "type", in.Type, "reason", result.Refusal)
		}
		if errors.Is(err, ErrParked) || errors.Is(err, errUndecidable) || errors.Is(err, errRejected) { // the next start submits it again
			s.logger.Warn("start command skipped", "service", s.definition.Name, "type", in.Type, "error", err)
			continue
		}
		if err != nil {
			return err
		}
	}
	s.ready.Store(true)
	s.background.start(func() { s.releaseParked(ctx) })
	s.logger.Info("caught up", "service", s.definition.Name, "events", end.Events())
	return s.runDecisions(ctx)
}

// runDecisions reads the inputs, if there are any, and makes the calls, until ctx ends.
func (s *session) runDecisions(ctx context.Context) error {
	var wait sync.WaitGroup
	for _, w := range s.workers {
		wait.Go(func() { w.run(ctx) })
	}
	// Timers wait for the checkpoints, so those of a deleted topic must be gone first.
	err := s.bindInputs(ctx)
	if err == nil {
		if s.definition.hasTimers {
			wait.Go(func() { s.runTimers(ctx) })
		}
		err = s.readInputs(ctx, s.inputs.checkpoints())
	}
	s.fail(err) // ends the workers and their appends
	wait.Wait()
	return err
}

func (s *session) readInputs(ctx context.Context, inputs client.Offsets) error {
	if len(s.definition.Inputs) == 0 {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	end, err := s.awaitEndOffsets(ctx, s.definition.Inputs, inputs)
	if err != nil {
		return err
	}
	from := atCheckpoints(end, inputs)
	if err := s.skipExpired(ctx, from); err != nil {
		return err
	}
	reader, err := s.reader(from)
	if err != nil {
		return err
	}
	defer reader.Close()
	return s.poll(ctx, reader, inputPoll, func(records []client.Record) error {
		for i := range records {
			if err := s.enqueueInput(ctx, &records[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

// awaitEndOffsets returns the end offsets of topics. It retries while the log is unavailable, and returns an error if
// the checkpoints are beyond the end and thus of another log.
func (s *session) awaitEndOffsets(ctx context.Context, topics []string, checkpoints client.Offsets) (client.Offsets, error) {
	for {
		end, err := s.client.EndOffsets(ctx, topics...)
		if err == nil {
			for topic, offsets := range end {
				for partition, offset := range offsets {
					if at := checkpoints.Offset(topic, int32(partition)); at > offset {
						return nil, fmt.Errorf("%s: local state is at %s partition %d offset %d but the log ends at %d; it belongs to another cluster: delete %s to rebuild it",
							s.definition.Name, topic, partition, at, offset, s.core.Database().Path())
					}
				}
			}
			return end, nil
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		s.logger.Warn("log is not responding", "service", s.definition.Name, "error", err)
		if err := sleep(ctx, 4*retryBackoff); err != nil {
			return nil, err
		}
	}
}

// atCheckpoints returns the checkpoints of all partitions in end.
func atCheckpoints(end, checkpoints client.Offsets) client.Offsets {
	start := client.Offsets{}
	for topic, offsets := range end {
		for partition := range offsets {
			start.Set(topic, int32(partition), checkpoints.Offset(topic, int32(partition)))
		}
	}
	return start
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// poll calls visit with new records until ctx ends or visit fails.
func (s *session) poll(ctx context.Context, reader *client.Reader, limit int, visit func([]client.Record) error) error {
	for {
		records, err := reader.Poll(ctx, limit)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil && s.hasRecreatedTopic(ctx) {
			return errTopicRecreated
		}
		if errors.Is(err, client.ErrOutOfRange) {
			return fmt.Errorf("%s: the log no longer has the offsets after the local state, or it is another log: %w", s.definition.Name, err)
		}
		if err != nil {
			s.monitor.recordReadError(s.now(), err)
			s.logger.Warn("log is not responding", "service", s.definition.Name, "error", err)
			if err := sleep(ctx, retryBackoff); err != nil {
				return err
			}
			continue
		}
		if len(records) == 0 {
			continue
		}
		if err := visit(records); err != nil {
			return err
		}
	}
}

// runFold folds new records until ctx ends. An error ends the session.
func (s *session) runFold(ctx context.Context, reader *client.Reader) {
	err := s.poll(ctx, reader, maxFoldRecords, func(records []client.Record) error {
		if err := s.core.Fold(records); err != nil {
			return err
		}
		s.touch(records)
		s.folded.advance(records)
		s.counts.folded.Add(int64(len(records)))
		if s.unsynced.Add(int64(len(records))) >= syncRecords {
			return s.sync()
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		s.fail(err)
	}
}

// touch tells the workers and the timers which streams a fold has changed.
func (s *session) touch(records []client.Record) {
	if !s.ready.Load() { // Both start with a full scan.
		return
	}
	if s.definition.hasTimers {
		s.touchTimers(records)
	}
	if len(s.workers) == 0 {
		return
	}
	streams := make([]string, len(records))
	for i := range records {
		streams[i] = string(records[i].Key)
	}
	for _, w := range s.workers {
		w.backlog.touch(streams...)
		w.wake.raise()
	}
}

// touchAll wakes everything that waits for the state, after a change that may concern any stream.
func (s *session) touchAll() {
	s.folded.advance(nil)
	s.alarm.advance(time.Time{})
	for _, w := range s.workers {
		w.rescan.Store(true)
		w.wake.raise()
	}
}

func (s *session) sync() error {
	s.unsynced.Store(0)
	return s.core.Database().Sync()
}

// runSync saves the checkpoints of the inputs and syncs the database every syncPeriod if something changed, until ctx
// ends.
func (s *session) runSync(ctx context.Context) {
	ticker := time.NewTicker(syncPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		offsets, moved := s.inputs.checkpoint()
		if !moved && s.unsynced.Load() == 0 {
			continue
		}
		var err error
		if moved {
			err = s.core.SaveCheckpoint(offsets, nil)
		}
		if err == nil {
			err = s.sync()
		}
		if err != nil {
			s.fail(err)
			return
		}
	}
}

// flushCheckpoints saves the last checkpoints and syncs the database.
func (s *session) flushCheckpoints() error {
	offsets, _ := s.inputs.checkpoint()
	return errors.Join(s.core.SaveCheckpoint(offsets, nil), s.core.Database().Sync())
}

// enqueueInput queues one input record for its stream. It blocks while too many inputs are in progress.
func (s *session) enqueueInput(ctx context.Context, r *client.Record) error {
	in, err := s.core.decode(r)
	s.inputs.start(r.Topic, r.Partition, r.Offset, r.Time)
	reason := parkReason(&in, err)
	if err := s.core.countForeignInput(r, in); err != nil {
		return err
	}
	parked, err := s.core.parkInput(s.definition.inputStream(r), r, reason)
	if err != nil {
		return err
	}
	if parked {
		s.logger.Log(ctx, logLevel(reason), "input parked", "topic", r.Topic, "partition", r.Partition, "offset", r.Offset, "key", string(r.Key), "reason", reason)
		s.inputs.end(r.Topic, r.Partition, r.Offset)
		return nil
	}
	stream := s.definition.streamFor(in)
	if stream == "" {
		s.inputs.end(r.Topic, r.Partition, r.Offset)
		return nil
	}
	select {
	case s.slots <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	s.queues.enqueue(stream, task{input: Input{StoredEvent: in}, record: r, callback: func(_ Result, err error) {
		<-s.slots
		// An input without a decision is read again after a restart.
		if err == nil || errors.Is(err, errRejected) {
			s.counts.decided.Add(1)
			s.inputs.end(in.Topic, in.Partition, in.Offset)
		}
	}})
	return nil
}

// submit queues an input for its stream and waits for the result.
func (s *session) submit(ctx context.Context, stream string, in event.StoredEvent) (Result, error) {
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
	s.queues.enqueue(stream, task{
		input:    Input{StoredEvent: in},
		callback: func(result Result, err error) { finished <- outcome{result, err} },
	})
	select {
	case o := <-finished:
		return o.result, o.err
	case <-ctx.Done():
		return Result{}, context.Cause(ctx)
	}
}
