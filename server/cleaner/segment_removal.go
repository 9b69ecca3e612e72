package cleaner

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// A liveReference is a partition that still needs a segment.
type liveReference struct {
	shard     Shard
	partition record.Partition
	end       record.Offset // after a record of the partition in the segment; at first, after the last one
}

const (
	// MinTrailingSegments is how many segments before the active one Raft may keep for followers that are away for a moment,
	// unless the disk is nearly full.
	MinTrailingSegments = 4
	// MaxReplaySegments is how many segments before the active one a start may have to read.
	MaxReplaySegments = 64
)

// RemoveSegments removes the sealed segments in which nothing is live. It must not be called while the goroutine runs.
func (c *Cleaner) RemoveSegments() {
	if err := c.removeSegments(); err != nil {
		c.config.Logger.Error("cannot remove segments", "error", err)
	}
}

// removeSegments removes what it can. If only a missing snapshot keeps a segment, it takes the snapshot and tries again.
func (c *Cleaner) removeSegments() error {
	active, near := c.config.Log.Active(), int64(MinTrailingSegments)
	if c.config.Log.CheckSpace() != nil { // followers that miss entries are sent a snapshot; nothing is written before there is room
		near = 1
	}
	c.compactShards(active - MaxReplaySegments)
	clear(c.needsSnapshot)
	c.neededByRaft = 0
	if err := c.removeDeadSegments(); err != nil || c.removalTimedOut || len(c.needsSnapshot) == 0 && c.neededByRaft == 0 {
		return err
	}
	for id := range c.needsSnapshot {
		if err := c.config.Replication.Group(id).Snapshot(); err != nil {
			c.logCompactionError(id, err)
		}
	}
	c.compactShards(min(c.neededByRaft, active-near))
	clear(c.needsSnapshot)
	return c.removeDeadSegments()
}

// compactShards has the Raft groups of all shards, the metadata's too, let go of the segments up to that number.
func (c *Cleaner) compactShards(segment int64) {
	if segment <= 0 {
		return
	}
	for id := range record.Shard(c.config.Replication.Shards() + 1) {
		if err := c.config.Replication.Group(id).Compact(segment); err != nil {
			c.logCompactionError(id, err)
		}
	}
}

func (c *Cleaner) logCompactionError(id record.Shard, err error) {
	c.config.Logger.Debug("shard is not compacted", "shard", id, "error", err) // it restarts, replays, or ends
}

func (c *Cleaner) removeDeadSegments() error {
	retained := int64(0)
	discardRetained := c.config.Log.CheckSpace() != nil // the disk is nearly full
	start := time.Now()
	c.removalTimedOut = false
	for _, segment := range c.config.Log.Segments() {
		select {
		case <-c.ctx.Done(): // a removal takes a while, and there may be thousands: the next start goes on
			return nil
		default:
		}
		if !segment.Sealed || segment.Unreadable { // nobody knows what is in what cannot be read
			continue
		}
		switch err := c.removeIfDead(segment.Number, discardRetained); {
		case errors.Is(err, errLive):
		case errors.Is(err, errRetained):
			retained += segment.Bytes
			discardRetained = retained > c.config.MaxCatchUpBytes
		case log.IsDamage(err): // it stays until somebody has a copy; others can go
			c.config.Logger.Error("cannot remove damaged segment", "segment", segment.Number, "error", err)
		case errors.Is(err, log.ErrNeeded):
			c.neededByRaft = segment.Number
		case err != nil:
			return err
		default:
			c.config.Logger.Info("segment removed", "segment", segment.Number, "bytes", segment.Bytes)
			if c.removalTimedOut = time.Since(start) > maxRemovalTime; c.removalTimedOut {
				return nil
			}
		}
	}
	if retained > 0 && !c.retainedForCatchUp {
		c.config.Logger.Info("keeping deleted segments for a node that is catching up", "bytes", retained, "limit", c.config.MaxCatchUpBytes)
	}
	c.retainedForCatchUp = retained > 0
	return nil
}

// Reasons for which removeIfDead leaves a segment.
var (
	errLive     = errors.New("segment may be live")
	errRetained = errors.New("segment is retained for a node that is catching up")
)

// removeIfDead removes a dead segment. No state is restored between the check and the removal: the new index could point to
// copies of live entries in the segment.
func (c *Cleaner) removeIfDead(segment int64, discardRetained bool) error {
	return c.whileDead(segment, func() error {
		if !c.mayDiscard(discardRetained) {
			return errRetained
		}
		if err := c.config.Log.Remove(segment); err != nil {
			return err
		}
		c.forgetSegment(segment)
		return nil
	})
}

// mayDiscard reports whether the segment that isDead looked at last may be removed. A node catching up from an older snapshot
// may still need the segment. With force it is removed anyway, and that node continues with a newer snapshot.
func (c *Cleaner) mayDiscard(force bool) bool {
	free := true
	for id, entry := range c.deadSince {
		free = c.config.Replication.Group(id).TryDiscard(entry, force) && free
	}
	return free
}

// forgetSegment removes what is known of a segment that is gone.
func (c *Cleaner) forgetSegment(segment int64) {
	delete(c.liveReferences, segment)
	for _, s := range c.config.Shards() {
		if err := s.ForgetSegment(segment); err != nil {
			c.config.Logger.Warn("row of a removed segment stays", "segment", segment, "error", err)
		}
	}
}

// CheckDead reports whether a segment is dead, which means that no shard has live records in it. While the state of a shard is
// being replaced, this is unknown, and the result is false. It must not be called while the goroutine runs.
func (c *Cleaner) CheckDead(segment int64) (bool, error) {
	err := c.whileDead(segment, func() error { return nil })
	if errors.Is(err, errLive) {
		return false, nil
	}
	return err == nil, err
}

// whileDead locks the states of all shards and calls do if the segment is dead. Otherwise it returns errLive.
func (c *Cleaner) whileDead(segment int64, do func() error) error {
	shards := c.config.Shards()
	for _, s := range shards {
		unlock, ok := s.TryLockState()
		if !ok {
			return errLive
		}
		defer unlock()
	}
	if dead, err := c.isDead(shards, segment); !dead {
		return cmp.Or(err, errLive)
	}
	return do()
}

// isDead updates deadSince, needsSnapshot and liveReferences. The caller has locked the states.
func (c *Cleaner) isDead(shards []Shard, segment int64) (bool, error) {
	clear(c.deadSince)
	last, ok := c.liveReferences[segment]
	if ok && c.checkLive(segment, &last) {
		c.liveReferences[segment] = last
		return false, nil
	}
	// The search goes on where it ended. From the start, it would pass all partitions that have left whenever another one leaves.
	shards = startingAt(shards, func(s Shard) bool { return s == last.shard })
	applied := make([]record.Index, len(shards)) // read first: everything below knows at least these entries
	for i, s := range shards {
		applied[i] = s.Applied()
	}
	rows, err := c.config.Index.Segment(segment)
	if err != nil {
		return false, err
	}
	for _, s := range shards {
		if s.IsApplying(segment) {
			return false, nil // the index does not know yet what is in it
		}
		partitions, ok := rows[s.ID()]
		if !ok {
			if partitions, err = s.SummarizeSegment(segment); err != nil {
				return false, err
			}
		}
		for _, p := range startingAt(partitions, func(p index.SegmentPartition) bool { return p.Partition == last.partition }) {
			if live := (liveReference{s, p.Partition, p.NextOffset}); c.checkLive(segment, &live) {
				c.liveReferences[segment] = live
				return false, nil
			}
		}
	}
	for i, s := range shards { // the index says nothing about entries that wait to be applied, or for their snapshot
		if waiting, err := s.HasCommandsAfter(segment, applied[i]); err != nil || waiting {
			return false, err
		}
	}
	return true, nil
}

// startingAt returns the items from the first one that matches, followed by those before it.
func startingAt[T any](items []T, matches func(T) bool) []T {
	if i := slices.IndexFunc(items, matches); i > 0 {
		return slices.Concat(items[i:], items[:i])
	}
	return items
}

// checkLive reports whether records of a partition before an offset are live in a segment, or were until recently: the newest
// snapshot, from which an index is rebuilt, must know that they are not. It updates deadSince, or needsSnapshot if only the
// snapshot is missing.
func (c *Cleaner) checkLive(segment int64, live *liveReference) bool {
	s, partition := live.shard, live.partition
	start, rewritten, entry, err := s.LastLogStart(partition)
	if err != nil {
		return true
	}
	snapshot := c.config.Replication.Group(s.ID()).SnapshotIndex()
	if entry > snapshot && c.needsSnapshot[s.ID()] { // whatever the index says, the segment waits for that snapshot
		return true
	}
	if start < live.end {
		if !rewritten {
			return true
		}
		if moved, err := c.hasMoved(segment, live, start); err != nil || !moved {
			return true
		}
		if _, _, entry, err = s.LastLogStart(partition); err != nil { // they may have moved only just now
			return true
		}
	}
	if entry <= snapshot {
		c.deadSince[s.ID()] = max(c.deadSince[s.ID()], entry)
		return false
	}
	c.needsSnapshot[s.ID()] = true
	return true
}

// hasMoved reports whether no records of a rewritten partition between start and the reference's end are read from a segment any more.
// Otherwise it moves that end behind such a record, where the next check finds it at once.
func (c *Cleaner) hasMoved(segment int64, live *liveReference, start record.Offset) (bool, error) {
	last, err := c.config.Index.Runs(live.partition, live.end-1, 1, nil)
	if err != nil || len(last) > 0 && log.SegmentOf(last[0].Position) == segment {
		return false, err
	}
	if len(last) > 0 && last[0].First <= start { // as after a compaction that left little
		return true, nil
	}
	if has, _ := hasStreams(c.config.View(), live.partition); has {
		summary, err := c.events.get(live.shard, segment, live.partition)
		if err != nil { // it only shortens the search
			c.config.Logger.Warn("cannot find the first event in a segment", "segment", segment, "error", err)
		}
		start = max(start, summary.First)
	}
	moved := true
	err = eachRun(c.config.Index, live.partition, start, live.end, func(run *index.Run) (bool, error) {
		if moved = log.SegmentOf(run.Position) != segment; !moved {
			live.end = run.Last + 1
		}
		return moved, nil
	})
	return moved && err == nil, err
}
