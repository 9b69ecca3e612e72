package framework

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/parking"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/framework/internal/timers"
	"github.com/stela-db/stela/services/state"
)

const (
	// announcePeriod is the longest time between two records of an instance. The console takes an instance for dead after three.
	announcePeriod = 10 * time.Second
	// laggingPeriod takes its place while a read model lags or a timer is overdue, so that the console soon shows the end of that.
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
	shared *sharedLog
	owner  *ownership
	member *groupMember
	folded *progress.Position
	ready  func() error
	lag    func(context.Context) (int64, error)

	// The goroutine of run owns all below, and signOff does after its end.
	self    checkpoints.Instance // as it was written last
	written time.Time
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
		Topic: d.Topic, Divided: d.divided, Reads: map[string][]string{},
	}
	topics := d.Folds
	if d.Topic != "" {
		self.Group, self.KeepsInputTime, topics = d.group(), true, d.Inputs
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
		a.spawn(func(ctx context.Context) error {
			return every(ctx, publishPeriod, func() error { a.announce(ctx); return nil })
		})
	}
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
	period := announcePeriod
	if oldest := a.member.timers.Oldest(); a.self.Lag != 0 || a.isOverdue(a.self.TimerDueAt, a.written) || oldest != nil && a.isOverdue(oldest.Due, a.now()) {
		period = laggingPeriod
	}
	if next.Condition != a.self.Condition || !slices.Equal(next.Partitions, a.self.Partitions) || a.now().Sub(a.written).Abs() >= period {
		a.write(ctx, next, a.shared.ForgetInstances(time.Now().Add(-forgetAfter))...)
	}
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
	a.write(ctx, last)
}

// write completes a record with its positions, and writes it. After a failure, the next call of announce tries again.
func (a *announcer) write(ctx context.Context, next checkpoints.Instance, others ...checkpoints.Entry) {
	next.TimerDueAt, next.Parked = a.earliestTimer(), a.firstParkedEvents()
	if a.definition.Topic == "" {
		next.Offsets, _ = a.folded.Current()
	}
	if a.definition.Topic == "" && next.State != checkpoints.Stopped {
		var err error
		if next.Lag, err = a.lag(ctx); err != nil {
			next.Lag = -1
		}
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
