package cleaner

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/stela-db/stela/log"
)

// settleTime is how long a sealed segment counts as new at most. On a log that hardly grows, the newest
// segments would otherwise keep their dead records for good.
const settleTime = time.Minute

// lastSettled returns the newest segment that was sealed at least settleTime ago, or 0.
func lastSettled(segments []log.SegmentInfo) int64 {
	for _, next := range slices.Backward(segments) {
		if !next.CreatedAt.IsZero() && time.Since(next.CreatedAt) >= settleTime {
			return next.Number - 1
		}
	}
	return 0
}

// isRelocationUrgent reports whether relocation should not wait for relocationInterval.
func (c *Compactor) isRelocationUrgent() bool {
	return c.deleted != c.config.View().DeletedPartitions() || max(c.pressure, c.config.Log.Pressure()) >= log.DiskShort ||
		c.hasTier() && c.config.Log.Active()-c.relocatedIn >= c.stride(c.config.Log.Segments())
}

func (c *Compactor) hasTier() bool { return c.config.View().TierID() != "" }

// stride returns about how many segments make a sixteenth of the disk. Tiered records can pass through
// a disk in less than relocationInterval, so relocation also follows the growth of the log.
func (c *Compactor) stride(segments []log.SegmentInfo) int64 {
	total, _ := c.config.Log.DiskSize()
	if total <= 0 {
		return math.MaxInt32
	}
	size := int64(1)
	for _, s := range segments {
		size = max(size, s.Bytes)
	}
	return max(1, total/16/size)
}

// canFreeMore reports whether uploads have emptied a segment of a disk that is short of space. Producers may
// be waiting for that space, so no new segment would start the next round.
func (c *Compactor) canFreeMore() bool {
	if !c.hasTier() || max(c.pressure, c.config.Log.Pressure()) < log.DiskShort {
		return false
	}
	for _, r := range c.rechecks {
		if r.isUploaded() {
			return true
		}
	}
	return false
}

// planRelocation returns the segments to look at in this round, in order.
func (c *Compactor) planRelocation(now time.Time) []log.SegmentInfo {
	segments, writers, before := c.config.Log.Segments(), c.writers(), c.pressure
	if c.pressure = log.DiskRoomy; len(writers) == 0 || len(segments) < 2 {
		return nil
	}
	if c.pressure = c.config.Pressure(c.ctx); c.pressure == log.DiskExhausted {
		return nil
	}
	c.forgetOutdated(now, before)
	newest := c.config.Log.Active() - c.config.RelocationDistance
	if c.pressure >= log.DiskShort {
		newest = c.config.Log.Active()
	} else if c.config.RelocationDistance == DefaultRelocationDistance {
		if newest = max(newest, lastSettled(segments)); c.hasTier() {
			newest = max(newest, c.config.Log.Active()-2*c.stride(segments))
		}
	}
	segments = slices.DeleteFunc(segments, func(s log.SegmentInfo) bool {
		return s.Number > newest || !s.Sealed || s.Unreadable || now.Before(c.rechecks[s.Number].next)
	})
	if c.pressure < log.DiskCrowded {
		return segments
	}
	// The emptiest come first, but only roughly. The segments of other nodes end elsewhere, and become
	// free only when neighbours here are emptied.
	quarters := map[int64]int64{}
	for _, s := range segments {
		if r := c.newRelocation(s, writers); !c.isInterrupted() && s.Number != c.unfinished {
			_, _ = r.findLive() // The segment's turn reports an error.
			quarters[s.Number] = 4 * r.bytes / max(s.Bytes, 1)
		}
	}
	slices.SortStableFunc(segments, func(a, b log.SegmentInfo) int { return cmp.Compare(quarters[a.Number], quarters[b.Number]) })
	return segments
}

// forgetOutdated drops the reasons to pass over a segment that may no longer hold.
func (c *Compactor) forgetOutdated(now time.Time, before log.Pressure) {
	deleted := c.config.View().DeletedPartitions()
	maps.DeleteFunc(c.lastCopy, func(_ int64, at time.Time) bool { return deleted != c.deleted || now.Sub(at) > copiesPause })
	maps.DeleteFunc(c.rechecks, func(_ int64, r recheck) bool {
		switch {
		case deleted != c.deleted, before == log.DiskRoomy && c.pressure > before, r.isUploaded():
			return true
		case c.pressure >= log.DiskShort && r.pause < eventsPause: // The operator may be trimming topics.
			return now.Sub(r.next)+r.pause >= relocationInterval
		}
		return now.Sub(r.next) > maxRelocationPause // The segment is gone.
	})
	c.deleted = deleted
}
