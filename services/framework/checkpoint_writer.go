package framework

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// publishPeriod is the time between checkpoints in the log. A takeover reads the inputs of this
// time again.
const publishPeriod = time.Second

// parkedPositions caches the sorted positions of the parked inputs.
type parkedPositions struct {
	mu      sync.Mutex // guards all below
	changes int64
	list    []state.RecordPosition
}

func (p *parkedPositions) of(c *Core) ([]state.RecordPosition, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	changes := c.twice.changes.Load()
	if changes == p.changes {
		return p.list, nil
	}
	tx := c.database.Begin()
	defer tx.Discard()
	var list []state.RecordPosition
	for parked := range allParked(tx, state.ParkedInputs) {
		list = append(list, parked.RecordPosition)
	}
	if err := tx.Err(); err != nil {
		return nil, err
	}
	slices.SortFunc(list, byPosition)
	p.changes, p.list = changes, list
	return list, nil
}

// logged returns a track's checkpoint in the log, and when it arrived.
func (s *session) logged(t *term, of track) (checkpoint, time.Time) {
	c, seen := s.shared.checkpoint(of)
	return c.within(t.topicIDs, s.definition.Topic), seen
}

// saveProgress writes the checkpoints that have changed to the database and to the log. The one in
// the database holds for all partitions, because earlier releases take it to mean that. Calls may
// overlap: an older checkpoint that wins is still true, and the next call replaces it.
func (s *session) saveProgress(ctx context.Context) error {
	t := s.term.Load()
	if t.topicIDs == nil || len(s.definition.Inputs) == 0 {
		s.publishProgress(ctx, nil)
		return nil
	}
	// An input is parked before the tracker passes it, so this order misses none.
	read := t.inputs.checkpoints()
	parked, err := s.parkedInputs.of(s.core)
	if err != nil {
		return err
	}
	local := read
	for partition := range t.partitions {
		if !t.owned[partition] {
			logged, _ := s.logged(t, track{partition: partition})
			local = combine(local, logged.resume(nil), lower)
		}
	}
	var entries []logEntry
	for track, start := range t.checkpoints {
		logged, _ := s.logged(t, track)
		c := start.advance(track.restrict(read), parked).bounded().within(t.topicIDs, s.definition.Topic)
		c.RoutesID, c.Moved = t.routesID, !read.Includes(t.moved.end)
		if !logged.Offsets.Includes(c.Offsets) || c.Offsets.Includes(logged.Offsets) && (!slices.Equal(c.Parked, logged.Parked) || logged.RoutesID == "" && c.RoutesID != "") {
			entries = append(entries, track.entry(c))
		}
	}
	if err := s.saveLocal(t, local); err != nil {
		return err
	}
	s.publishProgress(ctx, entries)
	return nil
}

func (s *session) publishProgress(ctx context.Context, entries []logEntry) {
	if len(entries) == 0 {
		entries = s.newLength()
	}
	if err := s.publish(ctx, entries); err != nil && ctx.Err() == nil { // The next period tries again.
		s.logger.Warn("checkpoints cannot be written yet", "service", s.definition.Name, "error", err)
	}
}

func (s *session) localCheckpoint() (client.Offsets, error) {
	tx := s.core.Database().Begin()
	defer tx.Discard()
	return tx.Inputs(), tx.Err()
}

func (s *session) saveLocal(t *term, offsets client.Offsets) error {
	s.localMu.Lock()
	defer s.localMu.Unlock()
	saved, err := s.localCheckpoint()
	if err != nil || saved.Includes(offsets) || s.term.Load() != t {
		return err
	}
	defer s.unsynced.Add(1)
	return s.core.SaveCheckpoint(combine(offsets, saved, higher), nil)
}

// runCheckpoints saves the progress and applies the drops of other instances, until ctx ends.
func (s *session) runCheckpoints(ctx context.Context) error {
	var applied [2]int64
	for {
		if err := sleep(ctx, publishPeriod); err != nil {
			return err
		}
		// An input that was queued when its drop arrived may have been parked since.
		if current := [2]int64{s.shared.dropped.Load(), s.core.twice.changes.Load()}; current[0] > 0 && current != applied {
			applied = current
			if err := s.followDrops(ctx); err != nil {
				return err
			}
		}
		if err := s.saveProgress(ctx); err != nil {
			return err
		}
	}
}
