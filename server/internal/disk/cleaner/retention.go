package cleaner

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// runsPerLookup is how many runs are read from the index at once.
const runsPerLookup = 512

// maxSubtotals bounds how far back a rewrite can reach without a new count of the whole partition.
// Gathering stays near the end.
const maxSubtotals = 64

// A subtotal has the bytes from a partition's start up to the end of a run.
type subtotal struct {
	end   record.Offset
	bytes int64
}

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
	oldestTimestamp int64         // running maximum of timestamps at the first run that has one, ms
	subtotals       []subtotal    // ascending; the last one covers all runs that are counted
	bySize          record.Offset // the start that the limit on bytes asked for in the last pass, or 0

	proposed      record.Offset // the last start that was proposed because of the bytes
	proposedBytes int64         // between start and proposed
}

// subtotalsIn returns the subtotals that hold in a later layout, whose runs are unchanged below an offset.
func (s *retentionState) subtotalsIn(later layout, unchanged record.Offset) (kept []subtotal) {
	var removed int64
	switch {
	case later.generation != s.generation:
		return nil
	case later.start == s.start:
	case later.start == s.proposed:
		removed = s.proposedBytes
	default:
		return nil
	}
	for _, sum := range s.subtotals {
		if later.start < sum.end && sum.end <= unchanged {
			kept = append(kept, subtotal{sum.end, sum.bytes - removed})
		}
	}
	return kept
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
	c.foundHolds = map[Hold]bool{}
	c.findCompactionHolds()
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
	defer c.publishHolds()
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
		if !c.expire(led[id], list, now) {
			break
		}
	}
	return states
}

// expire advances the starts of the partitions whose options the controller confirms. It reports
// whether the controller responded.
func (c *Cleaner) expire(s Shard, expiries []expiry, now int64) bool {
	view := confirmedView(c.ctx, s, c.config.Logger)
	if view == nil {
		return false
	}
	var starts []LogStart
	written := writeTimes{db: c.config.Index, shard: s, byEntry: map[record.Index]int64{}}
	for _, e := range expiries {
		var err error
		e.Offset, err = written.stopAtRecent(e.Partition, max(e.old, e.bySize), e.Offset, now-min(e.options.RetentionMs, graceMs))
		c.logUnlessNotLeader("retention failed", s, err)
		e.Offset, err = c.stopAtUndated(s, e.Partition, max(e.old, e.bySize), e.Offset)
		c.logUnlessNotLeader("retention failed", s, err)
		note := func(h *holder) { c.noteHold(h, e.Offset, now, func(record.Offset) bool { return true }) }
		if e.Offset, err = stopAtHeld(c.config.Index, view, e.Partition, e.Offset, note); e.Offset <= e.old {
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
		kept := state.subtotalsIn(current, s.TakeUnchanged(partition))
		*state = retentionState{layout: current, oldestTimestamp: runs[0].MaxTimestamp, subtotals: kept}
	}
	// Markers and undated records expire with the first dated record behind them. A time in the future may have been lowered.
	if state.oldestTimestamp < 0 || state.oldestTimestamp > now {
		switch dated, ok, err := c.config.Index.RunAtTime(partition, 0); {
		case err != nil:
			return -1, err
		case ok:
			state.oldestTimestamp = dated.MaxTimestamp
		default:
			state.oldestTimestamp = -1
		}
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
	total := subtotal{end: state.start}
	if n := len(state.subtotals); n > 0 {
		total = state.subtotals[n-1]
	}
	for total.end < next {
		var err error
		if runs, err = c.config.Index.Runs(partition, total.end, runsPerLookup, runs[:0]); err != nil {
			return 0, err
		}
		if len(runs) == 0 {
			break
		}
		c.countedRuns += len(runs)
		// The next rewrite probably voids the last subtotal. The one halfway then saves a part of this count.
		for half := range slices.Chunk(runs, (len(runs)+1)/2) {
			for i := range half {
				total = subtotal{half[i].Last + 1, total.bytes + int64(half[i].Bytes)}
			}
			state.subtotals = append(state.subtotals, total)
		}
		state.subtotals = slices.Delete(state.subtotals, 0, max(0, len(state.subtotals)-maxSubtotals))
	}
	at, left := state.start, total.bytes
	for left > limit {
		var err error
		if runs, err = c.config.Index.Runs(partition, at, runsPerLookup, runs[:0]); err != nil || len(runs) == 0 {
			return at, err
		}
		for i := range runs {
			if left-int64(runs[i].Bytes) < limit {
				state.proposed, state.proposedBytes = at, total.bytes-left
				return at, nil
			}
			left -= int64(runs[i].Bytes)
			at = runs[i].Last + 1
		}
	}
	return at, nil
}
