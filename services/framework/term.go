package framework

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/progress"
)

// A term is the time in which an instance owns one set of partitions of the service's topic.
// Ownership only saves work: decisions of two owners are told apart by their expected versions.
type term struct {
	partitions  int32 // of the topic; 0 before the first assignment
	owned       map[int32]bool
	checkpoints checkpoints.Tracks // of the owned partitions, as of the term's start
	inherited   checkpoints.Tracks // the same as the log had them, with the parked inputs that the database has too
	topicIDs    map[string]string  // nil until the checkpoints are known
	inputs      *progress.Tracker
	routesID    string // for its checkpoints
	moved       movedInputs
	aligned     atomic.Pointer[alignedInputs] // nil while the term fetches all input partitions
}

// needs reports whether this instance has to look at an input for a stream. An input whose stream
// is unknown, "", may concern any partition.
func (t *term) needs(stream string, in *Input) bool {
	needs := func(partition int32) bool {
		return t.owned[partition] && t.checkpoints.Need(partition, in.reaction(), positionOf(in.record))
	}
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
	if t.partitions == 0 {
		return ""
	}
	return describePartitions(slices.Sorted(maps.Keys(t.owned)))
}

func describePartitions(partitions []int32) string {
	if len(partitions) == 0 {
		return "none"
	}
	var numbers []string
	for _, partition := range partitions {
		numbers = append(numbers, strconv.Itoa(int(partition)))
	}
	return strings.Join(numbers, ",")
}

// ownership has the instance's current term, and loads and saves the checkpoints of its inputs.
type ownership struct {
	*env
	topics    *topicView
	shared    *sharedLog
	folder    *folder
	routes    *inputRouter
	migration *migration

	term    atomic.Pointer[term]           // never nil
	lowest  atomic.Pointer[client.Offsets] // the last result of lowestReached, or nil
	localMu sync.Mutex                     // guards the database's checkpoint of the inputs
}

// loadTracks gives a term the checkpoints that the log has for its partitions.
func (l *sharedLog) loadTracks(t *term) {
	for _, r := range l.tracked() {
		for partition := range t.owned {
			of := checkpoints.Track{Partition: partition, Reaction: r}
			t.checkpoints[of], _ = l.logged(t, of)
		}
	}
}

// withCheckpoints returns a term that starts from the checkpoints in the log and in the database.
func (o *ownership) withCheckpoints(ctx context.Context, assigned *term) (*term, error) {
	d := o.definition
	if len(d.Inputs) == 0 {
		return assigned, nil
	}
	if err := o.topics.bindInputs(ctx); err != nil {
		return nil, err
	}
	inputs := o.topics.inputs()
	if len(inputs) == 0 {
		return assigned, nil
	}
	o.localMu.Lock()
	local, err := o.localCheckpoint()
	o.localMu.Unlock()
	if err != nil {
		return nil, err
	}
	t := &term{partitions: assigned.partitions, owned: assigned.owned, checkpoints: checkpoints.Tracks{}, inherited: checkpoints.Tracks{}, topicIDs: map[string]string{}}
	t.routesID = o.routes.ID()
	for _, topic := range slices.Concat(inputs, []string{d.Topic}) {
		t.topicIDs[topic] = o.topics.id(topic)
	}
	o.shared.loadTracks(t)
	if err := o.migration.takeOver(ctx, t, local); err != nil {
		return nil, err
	}
	start, err := o.topics.awaitStartOffsets(ctx, inputs)
	if err != nil {
		return nil, err
	}
	if err := o.beginNewTopics(local, start); err != nil {
		return nil, err
	}
	if local, _, err = o.beginCopies(ctx, start); err != nil {
		return nil, err
	}
	end, err := o.topics.awaitEndOffsets(ctx, inputs, local)
	if err != nil {
		return nil, err
	}
	local = atCheckpoints(end, local)
	from, reached := end.Clone(), end
	if len(t.owned) == 0 { // A standby reads only to see whether the owners keep up.
		logged, _ := o.shared.logged(t, checkpoints.Track{})
		from = progress.Min(end, progress.Max(local, logged.Offsets))
	}
	var resets []checkpoints.Entry
	for track, c := range t.checkpoints {
		// The log has lost inputs. Others will take their offsets, and the checkpoint would then look
		// valid again.
		if !end.Includes(c.Offsets) {
			c = o.shared.First(track).Within(t.topicIDs, d.Topic)
			c.Offsets = progress.Min(c.Offsets, end)
			resets = append(resets, track.Entry(c))
		}
		t.inherited[track] = c
		if !track.IsAdded() {
			// Parked inputs below the database's checkpoint are in the database.
			c = c.Advance(local, nil)
			reached = progress.Min(reached, c.Offsets)
		}
		t.checkpoints[track] = c
		maps.Copy(from, progress.Min(track.Restrict(from), c.Resume(nil)))
	}
	if err := o.shared.awaitPublished(ctx, resets); err != nil {
		return nil, err
	}
	err = o.skipExpired(t, start, from, reached)
	if o.core.hasCopies() { // The instance must see each erasure, also one that other instances have passed.
		from = progress.Min(from, progress.Max(local, start))
	}
	t.inputs = progress.NewTracker(from)
	return t, err
}
