package cleaner

import (
	"cmp"
	"errors"
	"maps"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/meta"
)

// runsPerLookup is how many runs are read from the index at once.
const runsPerLookup = 512

// A layout identifies the runs that a partition had at some time. While it stays the same, runs are
// only appended, so their sizes can be added up piece by piece.
type layout struct {
	generation  uint64
	start       record.Offset
	rewrittenBy record.Index // the last change of a partition that was rewritten; otherwise 0
}

// A retentionState is what the cleaner remembers of a partition while its node leads it, so that each pass sums up only
// what is new.
type retentionState struct {
	layout
	oldestTimestamp int64         // running maximum of timestamps at the first run, ms
	end             record.Offset // after the last run in bytes
	bytes           int64         // between start and end
	bySize          record.Offset // the start that the limit on bytes asked for in the last pass, or 0

	proposed      record.Offset // the last start that was proposed because of the bytes
	proposedBytes int64         // between start and proposed
}

// An expiry is a new start of a partition, and the options that it follows from.
type expiry struct {
	LogStart
	old     record.Offset // the present start
	bySize  record.Offset // The records from here on expire only by time.
	options *meta.TopicOptions
}

// applyRetention removes the records that their topics do not retain any more.
func (c *Cleaner) applyRetention() {
	c.retention = c.retain(func(record.Partition) bool { return true })
}

// retryRetention is applyRetention for the partitions that the last pass postponed.
func (c *Cleaner) retryRetention() {
	postponed := c.postponed
	maps.Copy(c.retention, c.retain(func(p record.Partition) bool { return postponed[p] }))
}

// retain applies retention to the chosen partitions that this node leads, and returns their states.
func (c *Cleaner) retain(isChosen func(record.Partition) bool) map[record.Partition]*retentionState {
	defer c.beginWork()()
	states := map[record.Partition]*retentionState{}
	c.postponed = map[record.Partition]bool{}
	led := map[record.Shard]Shard{}
	for _, s := range c.ledShards() {
		led[s.ID()] = s
	}
	if len(led) == 0 || c.config.View().IsRetentionPaused() {
		return states
	}
	var now int64 // as long as nobody knows the time, nothing is too old
	if reached, known := c.config.Clock.LowerBound(); known {
		now = reached.UnixMilli()
	}
	expiries := map[record.Shard][]expiry{}
	for topic := range c.config.View().Topics() {
		options := &topic.Options
		if options.EventStore || !options.Delete || options.RetentionMs < 0 && options.RetentionBytes < 0 {
			continue
		}
		for i := range topic.Partitions {
			s, partition := led[topic.Partitions[i].Shard], topic.Partitions[i].Partition
			if s == nil || c.ctx.Err() != nil || !isChosen(partition) {
				continue
			}
			state := c.retention[partition]
			if state == nil {
				state = &retentionState{}
			}
			states[partition] = state
			switch start, err := c.retentionStart(s, partition, state, options, now); {
			case errors.Is(err, errOutdated):
				c.postponed[partition] = true
			case err != nil:
				c.logUnlessNotLeader("retention failed", s, err)
			case start >= 0:
				expiries[s.ID()] = append(expiries[s.ID()], expiry{LogStart{partition, start}, state.start, state.bySize, options})
			}
		}
	}
	for id, list := range expiries {
		if !c.expire(led[id], list) {
			break
		}
	}
	return states
}

// expire advances the starts of the partitions whose options the controller confirms. It reports
// whether the controller responded.
func (c *Cleaner) expire(s Shard, expiries []expiry) bool {
	view := confirmedView(c.ctx, s, c.config.Logger)
	if view == nil {
		return false
	}
	var starts []LogStart
	for _, e := range expiries {
		var err error
		e.Offset, err = c.stopAtUndated(s, e.Partition, max(e.old, e.bySize), e.Offset)
		c.logUnlessNotLeader("retention failed", s, err)
		if e.Offset, err = stopAtHeld(c.config.Index, view, e.Partition, e.Offset); e.Offset <= e.old {
			c.logUnlessNotLeader("retention failed", s, err)
			continue
		}
		if hasOptions(view, e.Partition, e.options) && !view.IsRetentionPaused() {
			starts = append(starts, e.LogStart)
		}
	}
	c.logUnlessNotLeader("retention failed", s, s.AdvanceLogStarts(c.ctx, starts))
	return true
}

// settledLayout returns the layout of a partition. It returns errOutdated in the middle of a
// compaction, and while the index does not have the last rewrite yet.
func (c *Cleaner) settledLayout(s Shard, partition record.Partition) (layout, error) {
	if c.config.IsCompacting != nil && c.config.IsCompacting(partition) {
		return layout{}, errOutdated
	}
	generation, _ := s.Generation()
	start, _, err := s.Offsets(partition)
	if err != nil {
		return layout{}, err
	}
	local, rewritten, entry, err := s.LastLogStart(partition)
	switch {
	case err != nil || !rewritten && local == start: // A slice replaces runs as a rewrite does.
		return layout{generation, start, 0}, err
	case entry > s.Applied():
		return layout{}, errOutdated
	}
	return layout{generation, start, entry}, nil
}

// retentionStart returns where a partition should begin, or -1 when it begins there already. It
// returns errOutdated if runs were replaced or deleted meanwhile: subtracting their new sizes from a
// sum of the old ones would delete too much. A lock could not prevent this, because a rewrite that
// timed out may be committed at any time.
func (c *Cleaner) retentionStart(s Shard, partition record.Partition, state *retentionState, options *meta.TopicOptions, now int64) (record.Offset, error) {
	before, err := c.settledLayout(s, partition)
	if err != nil {
		return -1, err
	}
	start, err := c.startIn(before, s, partition, state, options, now)
	if after, afterErr := c.settledLayout(s, partition); afterErr != nil || after != before {
		*state = retentionState{}
		return -1, cmp.Or(afterErr, errOutdated)
	}
	return start, err
}

// startIn is retentionStart for a partition that keeps its layout.
func (c *Cleaner) startIn(current layout, s Shard, partition record.Partition, state *retentionState, options *meta.TopicOptions, now int64) (record.Offset, error) {
	start, end, err := s.Offsets(partition)
	if err != nil || start == end {
		return -1, err
	}
	if state.layout != current {
		runs, err := c.config.Index.Runs(partition, start, 1, nil)
		if err != nil || len(runs) == 0 {
			return -1, err
		}
		fresh := retentionState{layout: current, oldestTimestamp: runs[0].MaxTimestamp, end: start}
		if current == (layout{state.generation, state.proposed, state.rewrittenBy}) {
			fresh.end, fresh.bytes = state.end, state.bytes-state.proposedBytes
		}
		*state = fresh
	}
	wanted := start
	state.bySize = 0
	if ms := options.RetentionMs; ms >= 0 && state.oldestTimestamp >= 0 && state.oldestTimestamp < now-ms {
		run, ok, err := c.config.Index.RunAtTime(partition, now-ms)
		switch {
		case err != nil:
			return -1, err
		case ok:
			wanted = max(wanted, run.First)
		default:
			wanted = end
		}
	}
	if limit := options.RetentionBytes; limit >= 0 {
		at, err := c.startForRetentionBytes(partition, state, end, limit)
		if err != nil {
			return -1, err
		}
		wanted, state.bySize = max(wanted, at), at
	}
	if wanted == start {
		return -1, nil
	}
	return wanted, nil
}

// startForRetentionBytes returns where a partition should begin so that as few bytes as possible are left, but at least limit.
func (c *Cleaner) startForRetentionBytes(partition record.Partition, state *retentionState, next record.Offset, limit int64) (record.Offset, error) {
	var runs []index.Run
	for state.end < next {
		var err error
		if runs, err = c.config.Index.Runs(partition, state.end, runsPerLookup, runs[:0]); err != nil {
			return 0, err
		}
		if len(runs) == 0 {
			break
		}
		for i := range runs {
			state.bytes += int64(runs[i].Bytes)
		}
		state.end = runs[len(runs)-1].Last + 1
	}
	at, left := state.start, state.bytes
	for left > limit {
		var err error
		if runs, err = c.config.Index.Runs(partition, at, runsPerLookup, runs[:0]); err != nil || len(runs) == 0 {
			return at, err
		}
		for i := range runs {
			if left-int64(runs[i].Bytes) < limit {
				state.proposed, state.proposedBytes = at, state.bytes-left
				return at, nil
			}
			left -= int64(runs[i].Bytes)
			at = runs[i].Last + 1
		}
	}
	return at, nil
}
