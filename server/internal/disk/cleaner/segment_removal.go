package cleaner

import (
	"context"
	"errors"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

const (
	// MinTrailingSegments is how many segments before the active one Raft may keep for followers that are away for a moment,
	// unless they have settled or the disk is nearly full.
	MinTrailingSegments = 4
	// MaxReplaySegments is how many segments before the active one a start may have to read.
	MaxReplaySegments = 64
)

// RemoveSegments removes the sealed segments in which nothing is live. It must not be called while the goroutine runs.
func (c *Cleaner) RemoveSegments() {
	defer c.beginWork()()
	if err := c.removeSegments(); err != nil {
		c.config.Logger.Error("cannot remove segments", "error", err)
	}
}

// removeSegments removes what it can. If only a missing snapshot keeps a segment, it takes the snapshot and tries again.
func (c *Cleaner) removeSegments() error {
	active, near := c.config.Log.Active(), int64(MinTrailingSegments)
	if c.config.Log.Pressure() >= log.DiskShort { // Followers that miss entries are sent a snapshot.
		near = 1
	}
	c.compactShards(active - MaxReplaySegments)
	clear(c.needsSnapshot)
	c.neededByRaft = 0
	if err := c.removeDeadSegments(); err != nil || c.removalTimedOut || len(c.needsSnapshot) == 0 && c.neededByRaft == 0 {
		return err
	}
	c.takeSnapshots()
	for range 2 { // that Raft holds a segment shows only once the snapshots cover it
		needed := c.neededByRaft
		c.compactShards(min(needed, max(active-near, lastSettled(c.config.Log.Segments()))))
		clear(c.needsSnapshot)
		if err := c.removeDeadSegments(); err != nil || c.removalTimedOut || c.neededByRaft == needed {
			return err
		}
	}
	return nil
}

// TryRemove removes a sealed segment if nothing in it is live, even one of those that Raft keeps for followers.
// It reports whether it did. Any goroutine may call it.
func (c *Cleaner) TryRemove(ctx context.Context, segment int64) bool {
	select {
	case c.working <- struct{}{}:
		defer func() { <-c.working }()
	case <-ctx.Done():
		return false
	}
	for range 3 { // It may wait first for snapshots, and then for Raft.
		clear(c.needsSnapshot)
		switch err := c.removeIfDead(segment, false); {
		case err == nil:
			c.config.Logger.Info("segment removed", "segment", segment)
			return true
		case errors.Is(err, log.ErrNeeded):
			c.compactShards(segment)
		case len(c.needsSnapshot) > 0:
			c.takeSnapshots()
		default:
			return false
		}
	}
	return false
}

// takeSnapshots takes the snapshots for which dead segments wait.
func (c *Cleaner) takeSnapshots() {
	for id := range c.needsSnapshot {
		if err := c.config.Replication.Group(id).Snapshot(); err != nil {
			c.logCompactionError(id, err)
		}
	}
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
