package framework

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/oncall"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/framework/internal/timers"
	"github.com/stela-db/stela/services/state"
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
	inputsPoll     = 10 * time.Millisecond // between checks whether the inputs have caught up
)

// A session runs a service on one open database. It connects its parts and starts them in order. Each
// part owns its state, lists the parts that it uses, and knows nothing of the session.
type session struct {
	*env
	topics    *topicView
	shared    *sharedLog
	folded    *progress.Position
	store     store
	migration *migration
	routes    *inputRouter
	writer    *streamWriter
	owner     *ownership
	inputs    *inputLoop
	member    *groupMember
	division  *division      // nil unless the entity is divided
	mirror    *oncall.Mirror // likewise
	stranded  *strandedWatch
	losses    *lossCheck
	announcer *announcer
	standing  *externalStanding
	declared  []client.Topic

	ready      atomic.Bool  // the topics were folded up to their ends at the start
	target     atomic.Int64 // number of events below those ends
	partitions atomic.Int32 // of the service's own topic; a new one ends the session
}

// newSession returns a session that ends with ctx at the latest.
func (s *Service) newSession(ctx context.Context, core *Core) *session {
	tx := core.database.Begin()
	defer tx.Discard() // Opening the store reports the error again.
	e := &env{
		definition: &core.definition, release: s.release, client: s.config.Client, core: core, tracer: spans.New(s.config.Client.TracerProvider()),
		logger: s.config.Logger, now: s.config.Now, counts: &s.counts, notices: &notices{logger: s.config.Logger.With("service", s.definition.Name)},
	}
	e.ctx, e.fail = context.WithCancelCause(spans.Housekeeping(ctx))
	topics := &topicView{env: e, monitor: logMonitor{lastResponse: e.now()}}
	folder := newFolder(e, topics, tx.Folded())
	shared := &sharedLog{env: e, Log: checkpoints.NewLog(), topics: topics, folded: folder.seen}
	routes := newInputRouter(e, topics, shared)
	migration := &migration{env: e, topics: topics, shared: shared, routes: routes, skipStreamCheck: s.config.SkipStreamCheck}
	core.hasEnded = shared.HasEnded
	writer := &streamWriter{env: e, folder: folder, shared: shared}
	writer.queues = newStreamQueues(e.ctx, writer.decideInTurn)
	owner := &ownership{env: e, topics: topics, shared: shared, folder: folder, routes: routes, migration: migration}
	owner.term.Store(&term{inputs: progress.NewTracker(tx.Inputs())})
	inputs := &inputLoop{
		env: e, topics: topics, shared: shared, routes: routes, owner: owner, queues: writer.queues,
		slots: make(chan struct{}, maxOpenInputs), releasing: make(chan struct{}, 1), eventStores: map[string]bool{},
	}
	writer.owns = func(stream string) bool { return owner.term.Load().owns(stream) }
	var horizon *timers.Horizon
	if len(s.definition.Inputs) > 0 {
		horizon = timers.NewHorizon(timerInputs{inputs})
	}
	writer.holds = writer.newHolds(horizon)
	inputs.held = writer.holds.Len
	loop := timers.NewLoop(timers.Config{
		Database: core.database, Names: core.timers, Horizon: horizon, Now: e.now, Owns: writer.owns, Fire: writer.fire,
	})
	member := &groupMember{env: e, topics: topics, shared: shared, folder: folder, owner: owner, inputs: inputs, timers: loop}
	for _, effect := range s.definition.effects {
		member.workers = append(member.workers, newWorker(e, &owner.term, writer.queues, effect))
	}
	shared.inquiry = shared.newInquiry(member.workers)
	member.backfills = &backfillLoop{env: e, shared: shared, queues: writer.queues}
	folder.touch = member.touch
	var rows store = &externalStore{env: e, standing: s.standing, topics: topics, shared: shared, folded: folder.folded}
	if s.definition.external == nil {
		member.store = &localStore{env: e, topics: topics, shared: shared, folder: folder, config: s.config.State, rebuild: &s.rebuild, released: func() {
			member.touchReleased()
			e.background.start(func() { inputs.releaseParked(e.ctx) })
		}}
		rows = member.store
	} else {
		core.lot.SetEvents(s.standing.parked()) // An outage must not resolve the alert about parked events.
	}
	var mirror *oncall.Mirror
	if s.definition.divided {
		mirror = oncall.NewMirror(e.client, s.definition.Topic, core.mirrorRecord)
		member.store.holdings = &holdings{env: e, topics: topics, folder: folder, wake: make(wakeup, 1), changed: make(wakeup, 1)}
		member.division = &division{env: e, shared: shared, holdings: member.store.holdings}
		writer.replays = &streamReplays{env: e, shared: shared, folder: folder, byStream: map[string]*replayedStream{}}
	}
	current := &session{
		env: e, topics: topics, shared: shared, folded: folder.folded, store: rows, migration: migration,
		routes: routes, writer: writer, owner: owner, inputs: inputs, member: member, division: member.division, mirror: mirror, declared: s.config.Topics,
		stranded: &strandedWatch{env: e, shared: shared, owner: owner}, losses: &lossCheck{env: e, topics: topics, shared: shared},
		standing: s.standing,
	}
	lists := &listingWriter{env: e, shared: shared, owner: owner, store: rows, names: oncallService{s}.Names, ready: &current.ready}
	lists.items = listedItems{client: e.client, known: map[subject]knownItem{}}
	current.announcer = &announcer{
		env: e, shared: shared, owner: owner, member: member, lists: lists, standing: s.standing, folded: current.knownFolded,
		ready: s.Ready, lag: current.lag, lagAge: current.lagAge, self: s.describeInstance(e),
	}
	return current
}

// run runs the session until outer ends, and then returns nil, or until an error. All goroutines have ended when it
// returns; the database is synced and open. identity is that of the instance's directory.
func (s *session) run(outer context.Context, identity string, first []event.StoredEvent) error {
	err := s.start(s.ctx, identity, first)
	if err == nil {
		s.spawn(s.maintain)
		s.background.start(func() { s.writer.holds.Run(s.ctx) })
		s.background.start(func() { s.losses.run(s.ctx) })
		if s.mirror != nil {
			s.background.start(func() { s.mirror.Run(s.ctx) })
		}
		err = s.member.run(s.ctx, identity, s.routes.Cohort())
	}
	s.fail(err)
	s.writer.close()
	s.background.close()
	if outer.Err() != nil {
		s.announcer.signOff(s.ctx)
	}
	if s.shared.producer != nil {
		s.shared.producer.Close()
	}
	cause := context.Cause(s.ctx) // the first error, or the end of outer
	if outer.Err() != nil && errors.Is(cause, context.Cause(outer)) {
		cause = nil
	}
	return errors.Join(cause, s.store.close())
}

// stop ends the session in an orderly way. An attempt that it aborted would be made again, although it may have had its effect.
func (s *session) stop(cause error) {
	s.member.finishCalls()
	s.fail(cause)
}

// maintain applies the drops of other instances, looks for stranded calls and saves the progress, until ctx ends.
func (s *session) maintain(ctx context.Context) error {
	return every(ctx, publishPeriod, func() error {
		s.reportAbandoned()
		if err := errors.Join(s.store.tend(ctx), s.stranded.search()); err != nil {
			return err
		}
		return s.owner.saveProgress(ctx)
	})
}

// checkLag returns nil while the log responds and the state keeps up with it.
func (s *session) checkLag() error {
	folded, _ := s.folded.Current()
	return s.topics.monitor.check(s.now(), s.excuse(folded))
}

// knownFolded returns the offsets that the state has reached. A session that waits for PostgreSQL has none of its
// own, so it returns those of the session before it.
func (s *session) knownFolded() client.Offsets {
	if at := s.standing.checkpoint.Load(); at != nil {
		return at.Folded
	}
	folded, _ := s.folded.Current()
	return folded
}

// lagAge returns how long the oldest input in progress has waited, or how long the state has lagged behind the log.
func (s *session) lagAge() time.Duration {
	age := s.topics.monitor.lag(s.now(), s.excuse(s.knownFolded()))
	if oldest := s.owner.term.Load().inputs.Oldest(); !oldest.IsZero() {
		age = max(age, s.now().Sub(oldest))
	}
	return age
}

// reached returns offsets after all events that this instance has decided on or appended, for a consistency token. It
// has only the service's own topic, and is empty if that has no events.
func (s *session) reached(tx *state.Tx) client.Offsets {
	topic, offsets := s.definition.Topic, client.Offsets{}
	if s.division != nil {
		if seen, _ := s.writer.folder.seen.Current(); len(seen[topic]) > 0 {
			offsets[topic] = seen[topic]
		}
		return offsets
	}
	for partition := range s.partitions.Load() { // These rows are in memory, whereas Tx.Folded would scan the database.
		if next := tx.FoldedAt(topic, partition); next > 0 {
			offsets.Set(topic, partition, next)
		}
	}
	return offsets
}
