package framework

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/framework/internal/parking"
	"github.com/stela-db/stela/services/framework/internal/timers"
	"github.com/stela-db/stela/services/state"
)

const (
	// announcePeriod is the longest time between two records of an instance. The console takes an instance for dead after three.
	announcePeriod = checkpoints.AnnouncePeriod
	// laggingPeriod takes its place while the service has work or a timer is overdue, so that the console keeps up.
	laggingPeriod = 2 * time.Second
	forgetAfter   = time.Hour // of an instance's silence
	// maxSkippedTimers bounds the search for an own timer among those of other instances.
	maxSkippedTimers = 1000
	// maxAnnouncedParked bounds the size of a record.
	maxAnnouncedParked = 100
)

// An announcer keeps the instance's record in the checkpoint topic current, which the console reads.
type announcer struct {
	*env
	shared   *sharedLog
	owner    *ownership
	member   *groupMember
	lists    *listingWriter
	standing *externalStanding
	folded   func() client.Offsets
	ready    func() error
	lag      func(context.Context) (int64, error)
	lagAge   func() time.Duration

	// The goroutine of run owns all below, and signOff does after its end.
	self    checkpoints.Instance // as it was written last
	written time.Time
	// searched is when self got its earliest timer and its parked events.
	searched time.Time
	// position is where the instance stood at the last measurement of a lag, and stalled is since when it has had
	// a lag there. stalled is zero without a lag.
	position string
	stalled  time.Time
	// ownParked is the last count of countParkedEvents, for a term and a number of changes of the lot.
	ownParked, countedChanges int64
	countedTerm               *term
}

// describeInstance returns the part of an instance's record that never changes.
func (s *Service) describeInstance(e *env) checkpoints.Instance {
	d := e.definition
	host, _ := os.Hostname() // The console can do without it.
	self := checkpoints.Instance{
		Service: d.Name, Host: host, Address: s.config.Address, Build: cmp.Or(d.build, ownBuild()), StartedAt: s.started,
		Topic: d.Topic, Divided: d.divided, Component: s.config.deployment != nil, Reads: map[string][]string{},
	}
	topics := d.Folds
	if d.Topic != "" {
		self.Group, self.KeepsInputTime, topics = d.group(), true, d.Inputs
		self.Source = event.Source(d.StoredName())
	}
	if d.external != nil {
		self.ID, self.Store = s.id, "postgres"
	}
	for _, topic := range topics {
		types := slices.Collect(maps.Keys(d.sources[topic]))
		for _, r := range d.reactions() {
			if r.Topic == topic && !r.Foreign {
				types = append(types, r.Declared().Type)
			}
		}
		slices.Sort(types)
		self.Reads[topic] = append([]string{}, slices.Compact(types)...)
	}
	return self
}

// start must follow the record of the release, because a deployment takes any other record without it for an earlier release.
func (a *announcer) start(identity string) {
	if a.shared.producer != nil {
		a.self.ID, a.self.Release = cmp.Or(a.self.ID, identity), a.release.Release.ID()
		id := a.self.ID
		before := a.shared.Instance(id)
		a.self.KeptSince = cmp.Or(before.KeptSince, before.StartedAt, a.self.StartedAt)
		a.spawn(func(ctx context.Context) error {
			return every(ctx, publishPeriod, func() error { a.lists.list(ctx, id); return nil })
		})
		a.spawn(func(ctx context.Context) error {
			return every(ctx, publishPeriod, func() error { a.announce(ctx); return nil })
		})
	}
}

// runEarly announces a read model while its session waits for PostgreSQL, until ctx ends. The session opens its
// shared log only after the database, so a copy of the announcer writes with a producer of its own.
func (a *announcer) runEarly(ctx context.Context) {
	if !a.awaitRecordedRelease(ctx) {
		return
	}
	producer, err := a.client.Producer(client.ProducerConfig{})
	if err != nil {
		return // The session reports the same error when it opens its shared log.
	}
	defer producer.Close()
	early := *a
	// This log stays empty. One that is not followed would take running instances for silent, and delete their records.
	early.shared = &sharedLog{env: a.env, Log: checkpoints.NewLog(), producer: producer}
	early.self.Release, early.self.KeptSince = a.release.Release.ID(), a.self.StartedAt
	_ = every(ctx, publishPeriod, func() error { early.announce(ctx); return nil })
}

// awaitRecordedRelease reports whether the log has the record that start needs. It pauses first, because a healthy
// database opens sooner.
func (a *announcer) awaitRecordedRelease(ctx context.Context) bool {
	for sleep.For(ctx, publishPeriod) == nil {
		log := checkpoints.NewLog()
		_, err := log.Load(ctx, a.client, a.definition.checkpointTopic())
		if err == nil || client.IsDenied(err) || client.IsUnknownTopic(err) {
			return err == nil && !a.release.isMissingFrom(log.Releases())
		}
	}
	return false
}

// announce writes the record if it has news or is getting old.
func (a *announcer) announce(ctx context.Context) {
	t, next := a.owner.term.Load(), a.self
	next.Condition = checkpoints.Condition{State: checkpoints.Ready, ParkedEvents: a.countParkedEvents(t), ParkedInputs: a.core.lot.OnlyInputs()}
	if a.ready() != nil {
		next.State = checkpoints.CatchingUp
	}
	next.Partitions, next.PendingCalls = slices.Sorted(maps.Keys(t.owned)), 0
	for _, w := range a.member.workers {
		calls := w.Status()
		next.PendingCalls, next.FailingCalls = next.PendingCalls+calls.Pending, next.FailingCalls+calls.Failing
	}
	if failing := a.member.timers.Failing(); failing != nil {
		next.FailingTimers = failing.Count
	}
	next.Lagging = a.lagAge() > maxLag
	if a.definition.external != nil {
		next.WaitsForDatabase = a.notices.trouble.Load() != nil
		next.ViewsFrozen = a.standing.unfoldedFor() >= external.GoneAfter
		next.CannotTakeOver = a.standing.cannotTakeOver.Load()
	}
	a.lists.condition.Store(new(next.Condition))
	hasNews := next.Condition != a.self.Condition || !slices.Equal(next.Partitions, a.self.Partitions)
	if listed := a.lists.listed.Load(); listed != nil {
		hasNews = hasNews || next.Listing == nil || *next.Listing != listed.offset
		next.Listing, next.Reached = new(listed.offset), listed.reached
	} else {
		next.Listing, next.Reached = nil, nil
	}
	oldest := a.member.timers.Oldest()
	isOverdue := a.isOverdue(a.self.TimerDueAt, a.written) || oldest != nil && a.isOverdue(oldest.Due, a.now())
	period := announcePeriod
	hasMoved := !a.self.Reached.Includes(next.Reached) || a.definition.Topic == "" && !a.self.Offsets.Includes(a.folded())
	if isOverdue || hasMoved || a.self.Lag != 0 {
		period = laggingPeriod
	}
	if !hasNews && a.now().Sub(a.written).Abs() < period {
		return
	}
	if hasNews || isOverdue || a.now().Sub(a.searched).Abs() >= announcePeriod { // These scans are slow under load.
		next.TimerDueAt, next.Parked, a.searched = a.earliestTimer(), a.firstParkedEvents(), a.now()
	}
	a.measureLag(ctx, &next)
	a.write(ctx, next, a.shared.ForgetInstances(time.Now().Add(-forgetAfter))...)
}

// measureLag adds the lag and its age. An instance that cannot read its next input has none in progress, so the age
// also counts the time for which the instance has not moved.
func (a *announcer) measureLag(ctx context.Context, next *checkpoints.Instance) {
	var err error
	if next.Lag, err = a.lag(ctx); err != nil {
		next.Lag = -1
	}
	position := a.folded().String() + " " + a.owner.term.Load().processed().String()
	if next.Lag == 0 || position != a.position {
		a.position, a.stalled = position, time.Time{}
	}
	age := a.lagAge()
	if next.Lag != 0 {
		a.stalled = cmp.Or(a.stalled, a.now())
		age = max(age, a.now().Sub(a.stalled))
	}
	next.LagMs = new(age.Milliseconds())
}

func (a *announcer) isOverdue(due, at time.Time) bool { return !due.IsZero() && at.Sub(due) > maxLag }

// signOff records an orderly stop. It keeps the last counts, because the calls and timers stay as they are.
func (a *announcer) signOff(ctx context.Context) {
	if a.self.Release == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), publishPeriod/2)
	defer cancel()
	last := a.self
	last.State, last.Lag = checkpoints.Stopped, 0
	last.TimerDueAt, last.Parked = a.earliestTimer(), a.firstParkedEvents()
	a.write(ctx, last)
}

// write completes a record with its positions, and writes it. After a failure, the next call of announce tries again.
func (a *announcer) write(ctx context.Context, next checkpoints.Instance, others ...checkpoints.Entry) {
	if a.definition.Topic == "" {
		next.Offsets = a.folded()
	}
	if a.shared.publish(ctx, append(others, checkpoints.Entry{Instance: &next})) == nil {
		a.self, a.written = next, a.now()
	}
}

// earliestTimer also finds a timer that is not due yet, so that the console can tell when one of a stopped service is.
func (a *announcer) earliestTimer() time.Time {
	if oldest := a.member.timers.Oldest(); oldest != nil {
		return oldest.Due
	}
	tx := a.core.database.Begin()
	defer tx.Discard()
	t, skipped := a.owner.term.Load(), 0
	for timer := range timers.All(tx, a.core.timers) {
		if t.owns(timer.Stream) {
			return timer.Due
		}
		if skipped++; skipped == maxSkippedTimers {
			break
		}
	}
	return time.Time{}
}

// firstParkedEvents returns the events that hold up their streams.
func (a *announcer) firstParkedEvents() (positions []state.RecordPosition) {
	if a.core.lot.Events() == 0 {
		return nil
	}
	tx := a.core.database.Begin()
	defer tx.Discard()
	for stream := range tx.ParkedStreams(state.ParkedEvents) {
		for p := range tx.Parked(state.ParkedEvents, stream) {
			positions = append(positions, p.RecordPosition)
			break
		}
		if len(positions) == maxAnnouncedParked {
			break
		}
	}
	return positions
}

// countParkedEvents leaves out the standby copies of a divided entity, so that the counts of its instances add up.
func (a *announcer) countParkedEvents(t *term) int64 {
	if all := a.core.lot.Events(); all == 0 || !a.definition.divided {
		return all
	}
	if changes := a.core.lot.Changes(); changes != a.countedChanges || t != a.countedTerm {
		tx := a.core.database.Begin()
		defer tx.Discard()
		a.ownParked, a.countedChanges, a.countedTerm = 0, changes, t
		for p := range parking.All(tx, state.ParkedEvents) {
			if t.owned[p.Partition] {
				a.ownParked++
			}
		}
	}
	return a.ownParked
}
