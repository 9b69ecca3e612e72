package framework

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/stela-db/stela/client"
)

// A term is the time in which an instance owns one set of partitions of the service's topic.
// Ownership only saves work: decisions of two owners are told apart by their expected versions.
type term struct {
	partitions  int32 // of the topic; 0 before the first assignment
	owned       map[int32]bool
	checkpoints tracks            // of the owned partitions, as of the term's start
	inherited   tracks            // the same as the log had them, with the parked inputs that the database has too
	topicIDs    map[string]string // nil until the checkpoints are known
	inputs      *tracker
	routesID    string // for its checkpoints
	moved       movedInputs
}

// needs reports whether this instance has to look at an input for a stream. An input whose stream
// is unknown, "", may concern any partition.
func (t *term) needs(stream string, in *Input) bool {
	needs := func(partition int32) bool { return t.owned[partition] && t.checkpoints.need(partition, in) }
	if stream != "" {
		return needs(client.PartitionOf(stream, t.partitions))
	}
	for partition := range t.owned {
		if needs(partition) {
			return true
		}
	}
	return false
}

func (t *term) owns(stream string) bool {
	if len(t.owned) == 0 || len(t.owned) == int(t.partitions) {
		return len(t.owned) > 0
	}
	return t.owned[client.PartitionOf(stream, t.partitions)]
}

// describe returns the value of Status.Partitions.
func (t *term) describe() string {
	if t.partitions > 0 && len(t.owned) == 0 {
		return "none"
	}
	var numbers []string
	for _, partition := range slices.Sorted(maps.Keys(t.owned)) {
		numbers = append(numbers, strconv.Itoa(int(partition)))
	}
	return strings.Join(numbers, ",")
}

// runTerm decides on inputs, and lets calls and timers run, for some partitions until ctx ends.
func (s *session) runTerm(ctx context.Context, assigned []int32, partitions int32) error {
	// The state must have the former owner's events, or its calls would be made again.
	if err := s.awaitCheckpoints(ctx); err != nil {
		return err
	}
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	// Calls need no inputs, so they start even if an input topic is missing.
	former := s.term.Load()
	calling := &term{partitions: partitions, owned: map[int32]bool{}, inputs: former.inputs}
	for _, partition := range assigned {
		calling.owned[partition] = true
	}
	s.term.Store(calling)
	s.touchAll()
	s.logger.Info("partitions assigned", "service", s.definition.Name, "partitions", assigned)
	t, err := s.withCheckpoints(ctx, calling)
	if err == nil {
		err = s.followDrops(s.queues.ctx)
	}
	if err != nil {
		return err
	}
	s.term.Store(t)
	s.background.start(func() { s.releaseParked(s.queues.ctx) })
	var wait sync.WaitGroup
	defer wait.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if s.definition.hasTimers {
		wait.Go(func() { s.runTimers(ctx) })
	}
	return s.readInputs(ctx, t)
}

// withCheckpoints returns a term that starts from the checkpoints in the log and in the database.
func (s *session) withCheckpoints(ctx context.Context, assigned *term) (*term, error) {
	d := s.definition
	if len(d.Inputs) == 0 {
		return assigned, nil
	}
	if err := s.bindInputs(ctx); err != nil {
		return nil, err
	}
	s.localMu.Lock()
	local, err := s.localCheckpoint()
	s.localMu.Unlock()
	if err != nil {
		return nil, err
	}
	t := &term{partitions: assigned.partitions, owned: assigned.owned, checkpoints: tracks{}, inherited: tracks{}, topicIDs: map[string]string{}}
	if s.routeLog != nil {
		t.routesID = s.routeLog.ID()
	}
	for _, topic := range slices.Concat(d.Inputs, []string{d.Topic}) {
		t.topicIDs[topic] = s.topicID(topic)
	}
	if err := s.endRollout(ctx, t); err != nil {
		return nil, err
	}
	for partition := range t.owned {
		for _, r := range append([]reaction{{}}, s.added...) {
			t.checkpoints[track{partition, r}], _ = s.logged(t, track{partition, r})
		}
	}
	end, err := s.awaitEndOffsets(ctx, d.Inputs, local)
	if err != nil {
		return nil, err
	}
	local = atCheckpoints(end, local)
	from, reached := end.Clone(), end
	if len(t.owned) == 0 { // A standby reads only to see whether the owners keep up.
		logged, _ := s.logged(t, track{})
		from = combine(end, combine(local, logged.Offsets, higher), lower)
	} else if err := s.reconcile(ctx, t, local, end); err != nil {
		return nil, err
	}
	var resets []logEntry
	for track, c := range t.checkpoints {
		// The log has lost inputs. Others will take their offsets, and the checkpoint would then look
		// valid again.
		if !end.Includes(c.Offsets) {
			c, resets = checkpoint{TopicIDs: t.topicIDs}, append(resets, track.entry(checkpoint{}))
		}
		t.inherited[track] = c
		if !track.isAdded() {
			// Parked inputs below the database's checkpoint are in the database.
			c = c.advance(local, nil)
			reached = combine(reached, c.Offsets, lower)
		}
		t.checkpoints[track] = c
		maps.Copy(from, combine(track.restrict(from), c.resume(nil), lower))
	}
	if err := s.awaitPublished(ctx, resets); err != nil {
		return nil, err
	}
	start, err := s.awaitStartOffsets(ctx, d.Inputs)
	s.skipExpired(start, from, reached, local)
	if s.core.hasCopies() { // The instance must see each erasure, also one that other instances have passed.
		from = combine(from, combine(local, start, higher), lower)
	}
	t.inputs = newTracker(from)
	return t, err
}
