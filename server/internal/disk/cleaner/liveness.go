package cleaner

import (
	"cmp"
	"errors"
	"slices"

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
	if ok && c.stays(segment, last) {
		return false, nil
	}
	// Resume at the partition that kept the segment last time. As partitions leave one by one, restarting would be quadratic.
	shards = startingAt(shards, func(s Shard) bool { return s == last.shard })
	applied := make([]record.Index, len(shards)) // read first: everything below knows at least these entries
	for i, s := range shards {
		applied[i] = s.Applied()
	}
	rows, err := c.config.Index.Segment(segment)
	if err != nil {
		return false, err
	}
	if reference, found := c.findStaying(segment, shards, rows, last.partition); found {
		c.liveReferences[segment] = reference
		return false, nil
	}
	if c.keepsOriginals(segment, shards, rows, last.partition) {
		return false, nil
	}
	awaiting := false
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
		partitions = startingAt(partitions, func(p index.SegmentPartition) bool { return p.Partition == last.partition })
		found := c.checkPartitions(segment, s, partitions)
		if found == isLive {
			return false, nil
		}
		// Go on, so that every waiting shard takes its snapshot in this pass: before the next, retention outdates it.
		awaiting = awaiting || found == awaitsSnapshot
	}
	if awaiting {
		return false, nil
	}
	for i, s := range shards { // the index says nothing about entries that wait to be applied, or for their snapshot
		if waiting, err := s.HasCommandsAfter(segment, applied[i]); err != nil || waiting {
			return false, err
		}
	}
	return true, nil
}

// stays reports whether the last record of a reference may still be read from a segment.
func (c *Cleaner) stays(segment int64, reference liveReference) bool {
	start, rewritten, _, err := reference.shard.LastLogStart(reference.partition)
	if err != nil || start >= reference.end || !rewritten {
		return err != nil || start < reference.end
	}
	stays, err := isIn(c.config.Index, segment, reference.partition, reference.end-1)
	return stays || err != nil
}

// findStaying looks at the last record of each partition in a segment, beginning with one of them.
// In most live segments, that saves the scan for hasMoved. It finds nothing if no scan can be needed.
func (c *Cleaner) findStaying(segment int64, shards []Shard, rows map[record.Shard][]index.SegmentPartition, first record.Partition) (liveReference, bool) {
	view := c.config.View()
	mayScan := func(p index.SegmentPartition) bool {
		topic, _ := view.Partition(p.Partition)
		return topic != nil && needsSummary(&topic.Options, p.NextOffset)
	}
	if !slices.ContainsFunc(shards, func(s Shard) bool { return slices.ContainsFunc(rows[s.ID()], mayScan) }) {
		return liveReference{}, false
	}
	for _, s := range shards {
		for _, p := range startingAt(rows[s.ID()], func(p index.SegmentPartition) bool { return p.Partition == first }) {
			if reference := (liveReference{s, p.Partition, p.NextOffset}); c.stays(segment, reference) {
				return reference, true
			}
		}
	}
	return liveReference{}, false
}

// startingAt returns the items from the first one that matches, followed by those before it.
func startingAt[T any](items []T, matches func(T) bool) []T {
	if i := slices.IndexFunc(items, matches); i > 0 {
		return slices.Concat(items[i:], items[:i])
	}
	return items
}

// A liveness says whether a partition needs a segment.
type liveness int

const (
	isGone liveness = iota
	isLive
	awaitsSnapshot // the newest snapshot, from which an index is rebuilt, may still point into the segment
)

// checkPartitions stops at the first partition that needs the segment, and notes it in liveReferences.
func (c *Cleaner) checkPartitions(segment int64, s Shard, partitions []index.SegmentPartition) liveness {
	for _, p := range partitions {
		reference := liveReference{s, p.Partition, p.NextOffset}
		if found := c.checkLive(segment, &reference); found != isGone {
			c.liveReferences[segment] = reference
			return found
		}
	}
	return isGone
}

// checkLive looks for records of a partition before an offset in a segment. It updates deadSince and needsSnapshot.
func (c *Cleaner) checkLive(segment int64, reference *liveReference) liveness {
	s, partition := reference.shard, reference.partition
	start, rewritten, entry, err := s.LastLogStart(partition)
	if err != nil || start < reference.end && !rewritten {
		return isLive
	}
	snapshot := c.config.Replication.Group(s.ID()).SnapshotIndex()
	if start < reference.end {
		if stays, err := isIn(c.config.Index, segment, partition, reference.end-1); err != nil || stays {
			return isLive
		}
		if entry > snapshot && c.needsSnapshot[s.ID()] { // a snapshot is due anyway: search the index after it
			return awaitsSnapshot
		}
		if moved, err := c.hasMoved(segment, reference, start); err != nil || !moved {
			return isLive
		}
		if _, _, entry, err = s.LastLogStart(partition); err != nil { // they may have moved only just now
			return isLive
		}
	} else if runs, err := c.config.Index.Runs(partition, reference.end-1, 1, nil); err == nil && len(runs) > 0 && runs[0].IsCold() {
		entry = runs[0].Index // Under load, later slices would outdate every snapshot.
	}
	if entry > snapshot {
		c.needsSnapshot[s.ID()] = true
		return awaitsSnapshot
	}
	c.deadSince[s.ID()] = max(c.deadSince[s.ID()], entry)
	return isGone
}

// hasMoved reports whether no records of a rewritten partition between start and the reference's end are read from a segment any more.
// Otherwise it moves that end behind such a record, where the next check finds it at once.
func (c *Cleaner) hasMoved(segment int64, reference *liveReference, start record.Offset) (bool, error) {
	if topic, _ := c.config.View().Partition(reference.partition); topic != nil && needsSummary(&topic.Options, reference.end-start) {
		summary, err := c.events.get(reference.shard, segment, reference.partition)
		if err != nil { // it only shortens the search
			c.config.Logger.Warn("cannot find the first event in a segment", "segment", segment, "error", err)
		}
		start = max(start, summary.First)
	}
	moved := true
	err := EachRun(c.config.Index, reference.partition, start, reference.end, func(run *index.Run) (bool, error) {
		if moved = log.SegmentOf(run.Position) != segment; !moved {
			reference.end = run.Last + 1
		}
		return moved, nil
	})
	return moved && err == nil, err
}
