package framework

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/placement"
	"github.com/stela-db/stela/services/framework/internal/timers"
)

// maxSilence is how long a partition with work may go without a checkpoint before the other
// instances check that its owner is alive.
const maxSilence = 2 * publishPeriod

func (d *Definition) group() string { return d.StoredName() + "." + d.Topic }

// A groupMember gets partitions from the service's group, and runs their inputs, calls and timers.
type groupMember struct {
	*env
	topics  *topicView
	shared  *sharedLog
	folder  *folder
	store   *localStore // nil for an External, which has no terms
	owner   *ownership
	inputs  *inputLoop
	timers  *timers.Loop
	workers []*calls.Worker

	backfills *backfillLoop
	// division is nil unless the entity is divided.
	division *division

	running atomic.Bool // the workers and timers have to hear of folds
}

// run runs one term for each assignment of partitions, until ctx ends.
func (g *groupMember) run(ctx context.Context, identity, cohort string) error {
	var wait sync.WaitGroup
	defer wait.Wait()
	g.running.Store(true)
	if g.definition.Topic == "" {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	end, err := g.topics.awaitEndOffsets(ctx, []string{g.definition.Topic}, nil)
	if err != nil {
		return err
	}
	for _, w := range g.workers {
		wait.Go(func() {
			if err := w.Run(ctx); err != nil {
				g.fail(err)
			}
		})
	}
	// The instance leaves the group after its last checkpoints, so that the next owner finds them.
	member, leave := context.WithCancel(context.WithoutCancel(ctx))
	defer leave()
	partitions, assignments := int32(len(end[g.definition.Topic])), make(chan []int32, 1)
	wait.Go(func() { g.join(member, identity, cohort, partitions, assignments) })
	var changed wakeup
	if g.division != nil {
		changed = g.division.holdings.changed
	}
	endTerm, last := func() {}, []int32{-1}
	begin := func(assigned []int32) {
		if !slices.Equal(assigned, last) {
			endTerm()
			endTerm, last = g.startTerm(ctx, assigned, partitions), assigned
		}
	}
	for {
		select {
		case <-ctx.Done():
			endTerm()
			return context.Cause(ctx)
		case assigned := <-assignments:
			begin(assigned)
		case <-changed: // A divided instance works on a partition only once its copy is warm.
			if copies, assigned := g.division.copies(); assigned {
				begin(copies.Working)
			}
			_ = g.division.ready() // It notes that the instance has settled, even if no probe asks.
			g.touchAll()
		}
	}
}

// startTerm runs a term until the returned function is called, which also saves its checkpoints.
func (g *groupMember) startTerm(ctx context.Context, assigned []int32, partitions int32) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wait sync.WaitGroup
	wait.Go(func() {
		err := g.runTerm(ctx, assigned, partitions)
		for errors.Is(err, errNewInputTopic) {
			if err = g.owner.saveProgress(ctx); err == nil {
				err = g.runTerm(ctx, assigned, partitions)
			}
		}
		if ctx.Err() == nil {
			g.fail(err)
		}
	})
	return func() {
		cancel()
		wait.Wait()
		limited, stop := context.WithTimeout(context.WithoutCancel(ctx), publishPeriod)
		defer stop()
		if err := g.owner.saveProgress(limited); err != nil {
			g.fail(err)
		}
	}
}

// runTerm decides on inputs, and lets calls and timers run, for some partitions until ctx ends.
func (g *groupMember) runTerm(ctx context.Context, assigned []int32, partitions int32) error {
	// The state must have the former owner's events, or its calls would be made again.
	if err := g.shared.awaitEnd(ctx); err != nil {
		return err
	}
	if err := g.division.check(); err != nil {
		return err
	}
	if err := g.folder.catchUp(ctx); err != nil {
		return err
	}
	// Calls need no inputs, so they start even if an input topic is missing.
	former := g.owner.term.Load()
	calling := &term{partitions: partitions, owned: map[int32]bool{}, inputs: former.inputs}
	for _, partition := range assigned {
		calling.owned[partition] = true
	}
	g.owner.term.Store(calling)
	g.touchAll()
	g.logger.Info("partitions assigned", "service", g.definition.Name, "partitions", assigned)
	var wait sync.WaitGroup
	defer wait.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if len(g.core.timers) > 0 { // The loop reports overdue timers, even if the inputs cannot be read.
		wait.Go(func() { cancel(g.timers.Run(ctx)) })
	}
	t, err := g.owner.withCheckpoints(ctx, calling)
	if err == nil {
		err = g.store.followDrops()
	}
	if err != nil {
		return err
	}
	g.owner.term.Store(t)
	g.background.start(func() { g.inputs.releaseParked(g.ctx) })
	wait.Go(func() { cancel(g.topics.awaitMissing(ctx)) })
	if len(g.definition.backfills) > 0 {
		wait.Go(func() { g.backfills.run(ctx, t) })
	}
	return g.owner.restartForCopies(ctx, g.inputs.run(ctx, t))
}

// join keeps the newest assignment in a channel, until ctx ends. An instance that
// cannot take part in the group works on all partitions.
func (g *groupMember) join(ctx context.Context, identity, cohort string, partitions int32, assignments chan []int32) {
	share := g.client.Share
	assign := func(assigned []int32) {
		select {
		case <-assignments:
		default:
		}
		assignments <- assigned
	}
	if g.division != nil {
		share, assign = g.division.join, func(all []int32) { g.division.accept(placement.Share{Own: all, Hold: all}) }
	}
	if !g.shared.denied.Load() {
		group := g.definition.group()
		err := share(ctx, client.Membership{
			Group: group, Topic: g.definition.Topic, Partitions: partitions, Instance: identity, Cohort: cohort,
			Assign: assign, RollCall: g.suspectsOwner, Progress: g.owner.displayed, Inputs: g.definition.Inputs,
		})
		switch {
		case err == nil:
			return
		case client.IsDenied(err):
			g.notices.warn(err, "this instance works on all partitions: to divide them, allow the service's user Read on group %s, and restart", group)
		default:
			g.notices.warn(err, "this instance works on all partitions: %v", err)
		}
	}
	assign(placement.All(partitions))
}

// suspectsOwner reports whether work waits for another instance that shows no sign of life. Brokers
// allow no session timeout below six seconds, and a roll call is quicker. It also writes to the
// group's log, so an idle service makes none.
func (g *groupMember) suspectsOwner() bool {
	t := g.owner.term.Load()
	if len(t.owned) == int(t.partitions) {
		return false
	}
	waiting := g.timers.WaitsForOthers() || slices.ContainsFunc(g.workers, (*calls.Worker).WaitsForOthers)
	for partition := range t.partitions {
		if !t.owned[partition] {
			if c, seen := g.shared.logged(t, checkpoints.Track{Partition: partition}); time.Since(seen) > maxSilence && (waiting || !c.Offsets.Includes(t.expectedOf(partition))) {
				return true
			}
		}
	}
	return false
}

// touch tells the workers and the timers which streams a fold has changed.
func (g *groupMember) touch(records []client.Record) {
	if !g.running.Load() { // Both start with a full scan.
		return
	}
	holder := g.holder.Load()
	if isCold := func(r client.Record) bool { return !holder.IsWarm(r.Partition) }; holder != nil && slices.ContainsFunc(records, isCold) {
		records = slices.DeleteFunc(slices.Clone(records), isCold) // Both scan a partition once it is warm.
	}
	if len(g.core.timers) > 0 {
		g.timers.Touch(records)
	}
	g.backfills.touch(records)
	if len(g.workers) == 0 {
		return
	}
	streams := make([]string, len(records))
	for i := range records {
		streams[i] = string(records[i].Key)
	}
	for _, w := range g.workers {
		w.Touch(streams)
	}
	g.retryAsked(records)
}

// touchAll wakes everything that waits for the state, after any stream may have changed its owner.
func (g *groupMember) touchAll() { g.wake((*calls.Worker).TouchAll) }

// touchReleased does the same after a drop or a replay of parked records.
func (g *groupMember) touchReleased() { g.wake((*calls.Worker).TouchReleased) }

func (g *groupMember) wake(touch func(*calls.Worker)) {
	g.folder.folded.Advance(nil)
	g.timers.Rescan()
	for _, w := range g.workers {
		touch(w)
	}
}
