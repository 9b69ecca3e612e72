package framework

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/internal/feed"
	"github.com/stela-db/stela/services/internal/routing"
)

// Limits of a session.
const (
	maxFoldRecords = 1000        // folded in one transaction
	maxOpenInputs  = 1024        // inputs read and not processed yet
	inputPoll      = 256         // inputs per poll
	prefetchBytes  = 1 << 20     // size of a fetch response
	syncPeriod     = time.Second // a crash of the machine repeats the folds of this time
	syncRecords    = 1000        // likewise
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
	tracer          spans.Tracer
	now             func() time.Time
	counts          *counts
	initialCommands []event.StoredEvent // submitted before the inputs
	skipStreamCheck bool

	folded   *foldPosition
	catchUps catchUps
	monitor  logMonitor
	queues   *streamQueues
	workers  []*worker
	alarm    alarm
	// background has the rebuilds and replays, which end with the session.
	background background
	slots      chan struct{} // one per open input
	ready      atomic.Bool   // the own topic was folded up to its end at the start; written by run
	target     atomic.Int64  // number of events below that end; written by run

	identity     string // of the instance's directory
	term         atomic.Pointer[term]
	shared       *checkpointLog
	added        []reaction   // that have checkpoints of their own; changed only at the start of a term
	routeLog     *routing.Log // nil without reactions or permissions; set before the instance is ready
	cohort       string       // the same for all instances that are known to choose the same streams
	localMu      sync.Mutex   // guards the database's checkpoint of the inputs
	parkedInputs parkedPositions
	releasing    chan struct{}          // has an element while parked inputs are released
	othersTimers atomic.Bool            // a timer of another instance is due
	warning      atomic.Pointer[string] // why the instances cannot share their work

	topicIDs  sync.Map // the id that each topic had when the session began to read it
	clusterID string   // marked with its history; set before any other goroutine of the session starts

	external externalSession

	stall      atomic.Pointer[stall]
	stalls     throttle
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
	ctx, cancel := context.WithCancelCause(spans.Housekeeping(outer))
	defer cancel(nil)
	s.cancel = cancel
	s.queues = newStreamQueues(ctx, s.decideTraced)
	s.fail(s.work(ctx))
	s.queues.close()
	s.background.close()
	if s.shared.producer != nil {
		s.shared.producer.Close()
	}
	cause := context.Cause(ctx) // the first error, or the end of outer
	if outer.Err() != nil && errors.Is(cause, context.Cause(outer)) {
		cause = nil
	}
	return errors.Join(cause, s.sync())
}

func (s *session) work(ctx context.Context) error {
	if s.definition.external != nil {
		return s.workExternal(ctx)
	}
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
	if err := s.openCheckpoints(ctx); err != nil {
		return err
	}
	if err := s.checkOwnTopic(end); err != nil {
		return err
	}
	if err := s.declare(ctx, int32(len(end[s.definition.Topic]))); err != nil {
		return err
	}
	if err := s.refoldOutdated(ctx); err != nil {
		return err
	}
	if err := s.exchangeDrops(ctx); err != nil {
		return err
	}
	if err := s.recoverCauses(ctx); err != nil {
		return err
	}
	reader, err := s.reader(ctx, atCheckpoints(end, folded))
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
	wait.Go(func() { s.watchLog(ctx, end) })
	if s.shared.producer != nil {
		wait.Go(func() {
			if err := s.followCheckpoints(ctx); ctx.Err() == nil {
				s.fail(err)
			}
		})
	}
	if err := s.folded.awaitOffsets(ctx, end); err != nil {
		return err
	}
	if err := s.checkWriter(); err != nil {
		return err
	}
	if err := s.openRoutes(ctx); err != nil {
		return err
	}
	if err := s.core.bindParkedStreams(s.cohort); err != nil {
		return err
	}
	s.announceTopic(ctx)
	if err := s.submitInitial(ctx); err != nil {
		return err
	}
	s.ready.Store(true)
	s.logger.Info("caught up", "service", s.definition.Name, "events", end.Events())
	return s.runDecisions(ctx)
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
						if s.hasRecreatedTopic(ctx) { // That happened after the checkpoints were bound to the topic.
							return nil, errTopicRecreated
						}
						return nil, fmt.Errorf("%s: local state is at %s partition %d offset %d but the log ends at %d; it belongs to another cluster: delete %s to rebuild it%s",
							s.definition.Name, topic, partition, at, offset, s.place(), s.definition.lossHint("a loss of events"))
					}
				}
			}
			return end, nil
		}
		if err := s.pauseAfter(ctx, err, topics...); err != nil {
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
func (s *session) poll(ctx context.Context, reader feed.Source, limit int, visit func([]client.Record) error) error {
	members := s.definition.newMemberCheck()
	for {
		records, err := reader.Poll(ctx, limit)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil && s.hasRecreatedTopic(ctx) {
			return errTopicRecreated
		}
		if errors.Is(err, client.ErrOutOfRange) {
			return fmt.Errorf("%s: the log no longer has the offsets after the local state, or it is another log; %s: %w", s.definition.Name, s.stepAfterRemoval(), err)
		}
		if err != nil {
			s.monitor.recordReadError(s.now(), err)
			s.reportFailure(ctx, err, slices.Concat(s.definition.foldedTopics(), s.definition.Inputs)...)
			if err := sleep(ctx, retryBackoff); err != nil {
				return err
			}
			continue
		}
		if len(records) == 0 {
			continue
		}
		members.run(s, records)
		if err := visit(records); err != nil {
			return err
		}
	}
}

// stepAfterRemoval tells the operator how to go on after retention or a trim has overtaken the service.
func (s *session) stepAfterRemoval() string {
	if len(s.definition.Inputs) == 0 {
		return "a folded topic must keep all its records, so create it again from a backup as docs/troubleshooting.md says, and delete " + s.place()
	}
	return "to go on without removed inputs, delete " + s.place()
}
