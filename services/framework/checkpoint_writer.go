package framework

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// publishPeriod is the time between checkpoints in the log. A takeover reads the inputs of this
// time again.
const publishPeriod = time.Second

// logged returns a track's checkpoint in the log, and when it arrived.
func (l *sharedLog) logged(t *term, of checkpoints.Track) (checkpoints.Checkpoint, time.Time) {
	c, seen := l.Checkpoint(of)
	return c.Within(t.topicIDs, l.definition.Topic), seen
}

// saveProgress writes the checkpoints that have changed to the database and to the log. The one in
// the database holds for all partitions, because earlier releases take it to mean that. Calls may
// overlap: an older checkpoint that wins is still true, and the next call replaces it.
func (o *ownership) saveProgress(ctx context.Context) error {
	t := o.term.Load()
	if t.topicIDs == nil || len(o.definition.Inputs) == 0 {
		o.shared.publishProgress(ctx, nil)
		return nil
	}
	// An input is parked before the tracker passes it, so this order misses none.
	read := t.inputs.Checkpoints()
	parked, err := o.core.lot.InputPositions()
	if err != nil {
		return err
	}
	local := read
	for partition := range t.partitions {
		if !t.owned[partition] {
			logged, _ := o.shared.logged(t, checkpoints.Track{Partition: partition})
			local = progress.Min(local, logged.Resume(nil))
		}
	}
	var entries []checkpoints.Entry
	processed, reached := t.aligned.Load().with(read.Clone(), math.MaxInt64), map[checkpoints.Track]client.Offsets{}
	for track, start := range t.checkpoints {
		logged, _ := o.shared.logged(t, track)
		c := start.Advance(track.Restrict(read), parked).Bounded().Within(t.topicIDs, o.definition.Topic)
		c.RoutesID, c.Moved = t.routesID, !read.Includes(t.moved.end)
		entry := track.Entry(c)
		if reached[track] = progress.Max(track.Restrict(processed), start.Offsets); !c.Offsets.Includes(reached[track]) {
			entry.Reached = reached[track]
		}
		isFurther := !o.shared.Reached(track, t.topicIDs, o.definition.Topic).Includes(reached[track])
		if isFurther || !logged.Offsets.Includes(c.Offsets) || c.Offsets.Includes(logged.Offsets) && (!slices.Equal(c.Parked, logged.Parked) || logged.RoutesID == "" && c.RoutesID != "") {
			entries = append(entries, entry)
		}
	}
	o.lowest.Store(new(o.lowestReached(t, reached)))
	if err := o.saveLocal(t, local); err != nil {
		return err
	}
	o.shared.publishProgress(ctx, entries)
	return nil
}

func (o *ownership) localCheckpoint() (client.Offsets, error) {
	tx := o.core.Database().Begin()
	defer tx.Discard()
	return tx.Inputs(), tx.Err()
}

func (o *ownership) saveLocal(t *term, offsets client.Offsets) error {
	o.localMu.Lock()
	defer o.localMu.Unlock()
	saved, err := o.localCheckpoint()
	if err != nil || saved.Includes(offsets) || o.term.Load() != t {
		return err
	}
	defer o.folder.unsynced.Add(1)
	return o.core.SaveCheckpoint(progress.Max(offsets, saved), nil)
}

// handOver leaves an input to the owner of its stream, because only the owner has seen the inputs
// before it. The database's checkpoint goes back, so that this instance reads the input again if it
// takes over before there is a decision.
func (o *ownership) handOver(t *term, queue state.Stream, p state.RecordPosition) (done bool, err error) {
	o.localMu.Lock()
	defer o.localMu.Unlock()
	local, err := o.localCheckpoint()
	if err != nil || o.term.Load() != t { // The next term has a release of its own.
		return false, err
	}
	local.Set(p.Topic, p.Partition, min(p.Offset, local.Offset(p.Topic, p.Partition)))
	if err := o.core.SaveCheckpoint(local, nil); err != nil {
		return false, err
	}
	return true, o.core.lot.HandOver(queue, p)
}
