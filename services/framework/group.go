package framework

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
)

// maxSilence is how long a partition with work may go without a checkpoint before the other
// instances check that its owner is alive.
const maxSilence = 2 * publishPeriod

// runDecisions runs one term for each assignment of partitions, until ctx ends.
func (s *session) runDecisions(ctx context.Context) error {
	var wait sync.WaitGroup
	defer wait.Wait()
	wait.Go(func() { s.fail(s.runCheckpoints(ctx)) })
	if s.definition.Topic == "" {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	end, err := s.awaitEndOffsets(ctx, []string{s.definition.Topic}, nil)
	if err != nil {
		return err
	}
	for _, w := range s.workers {
		wait.Go(func() { w.run(ctx) })
	}
	// The instance leaves the group after its last checkpoints, so that the next owner finds them.
	member, leave := context.WithCancel(context.WithoutCancel(ctx))
	defer leave()
	partitions, assignments := int32(len(end[s.definition.Topic])), make(chan []int32, 1)
	wait.Go(func() { s.runMember(member, partitions, assignments) })
	endTerm := func() {}
	for {
		select {
		case <-ctx.Done():
			endTerm()
			return context.Cause(ctx)
		case assigned := <-assignments:
			endTerm()
			endTerm = s.startTerm(ctx, assigned, partitions)
		}
	}
}

// startTerm runs a term until the returned function is called, which also saves its checkpoints.
func (s *session) startTerm(ctx context.Context, assigned []int32, partitions int32) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wait sync.WaitGroup
	wait.Go(func() {
		if err := s.runTerm(ctx, assigned, partitions); ctx.Err() == nil {
			s.fail(err)
		}
	})
	return func() {
		cancel()
		wait.Wait()
		limited, stop := context.WithTimeout(context.WithoutCancel(ctx), publishPeriod)
		defer stop()
		if err := s.saveProgress(limited); err != nil {
			s.fail(err)
		}
	}
}

// runMember keeps the newest changed assignment in a channel, until ctx ends. An instance that
// cannot take part in the group works on all partitions.
func (s *session) runMember(ctx context.Context, partitions int32, assignments chan []int32) {
	last := []int32{-1}
	assign := func(assigned []int32) {
		if slices.Equal(assigned, last) {
			return
		}
		last = assigned
		select {
		case <-assignments:
		default:
		}
		assignments <- assigned
	}
	if !s.shared.denied.Load() {
		group := s.definition.Name + "." + s.definition.Topic
		err := s.client.Share(ctx, client.Membership{
			Group: group, Topic: s.definition.Topic, Partitions: partitions, Instance: s.identity, Cohort: s.cohort,
			Assign: assign, RollCall: s.suspectsOwner,
		})
		switch {
		case err == nil:
			return
		case client.IsDenied(err):
			s.warn(err, "this instance works on all partitions: to divide them, allow the service's user Read on group %s, and restart", group)
		default:
			s.warn(err, "this instance works on all partitions: %v", err)
		}
	}
	all := make([]int32, partitions)
	for i := range all {
		all[i] = int32(i)
	}
	assign(all)
}

// suspectsOwner reports whether work waits for another instance that shows no sign of life. Brokers
// allow no session timeout below six seconds, and a roll call is quicker. It also writes to the
// group's log, so an idle service makes none.
func (s *session) suspectsOwner() bool {
	t := s.term.Load()
	if len(t.owned) == int(t.partitions) {
		return false
	}
	waiting := s.othersTimers.Load() || slices.ContainsFunc(s.workers, func(w *worker) bool { return w.othersCalls.Load() })
	read := t.inputs.checkpoints()
	for partition := range t.partitions {
		if !t.owned[partition] {
			if c, seen := s.logged(t, track{partition: partition}); time.Since(seen) > maxSilence && (waiting || !c.Offsets.Includes(read)) {
				return true
			}
		}
	}
	return false
}
