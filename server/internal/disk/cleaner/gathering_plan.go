package cleaner

import (
	"math"
	"time"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const (
	// A group is gathered if it has at least minGatheredRuns, whose mean size is below smallRunBytes.
	minGatheredRuns = 4
	smallRunBytes   = 2 << 10
	// A group at the end of its partition waits for more runs. It is gathered once the partition has
	// been idle for gatherIdleTime if it has mergedRuns, and otherwise after maxGatherWait.
	gatherIdleTime = 10 * time.Second
	maxGatherWait  = time.Hour
	// Records are left alone if they leave the log within minGatheredLifeMs.
	minGatheredLifeMs = 10 * 60_000
	// A run expires as a whole. It spans at most the topic's retention divided by retentionDivisor,
	// in time and in bytes, and at most maxGatheredSpanMs.
	retentionDivisor  = 20
	maxGatheredSpanMs = 60 * 60_000

	forever = math.MaxInt64
)

// isGathered reports whether a topic's runs are gathered. Compaction joins runs by itself.
func isGathered(options *meta.TopicOptions) bool {
	if options.EventStore {
		return true
	}
	return !options.Compact && (!options.Delete || options.RetentionBytes < 0 || options.RetentionBytes >= retentionDivisor*movedBytes)
}

// lifetimeMs returns the age at which a topic's records expire or have to move to the tier.
func lifetimeMs(options *meta.TopicOptions) int64 {
	lifetime := int64(forever)
	if options.Delete && !options.EventStore && options.RetentionMs >= 0 {
		lifetime = options.RetentionMs
	}
	if options.Uploads && options.LocalMs >= 0 && options.SegmentMs < lifetime-options.LocalMs {
		lifetime = options.LocalMs + options.SegmentMs // A small partition waits that long for a full slice.
	}
	return lifetime
}

// A gatherCursor says how far a partition has been examined. It only saves work: a new leader starts
// at the beginning, and passes over the runs that are large enough.
type gatherCursor struct {
	offset   record.Offset // The runs before it stay as they are.
	settled  record.Offset // The runs before it are not worth copying, unless later ones join them.
	end      record.Offset // of the partition in the last turn
	endSince time.Time     // when that end was first seen

	waiting      record.Offset // after the first run of the group that is waiting for more
	waitingSince time.Time
	dueAt        time.Time // There is nothing to do before then, unless the end moves.
}

// update notes the partition's end, and reports whether its runs have to be examined.
func (c *gatherCursor) update(end record.Offset) bool {
	if end != c.end {
		c.end, c.endSince, c.dueAt = end, time.Now(), time.Time{}
	}
	return c.hasEnoughRecords() && !time.Now().Before(c.dueAt)
}

func (c *gatherCursor) hasEnoughRecords() bool { return c.end-c.offset >= minGatheredRuns }

// deadline returns when to stop waiting for the group at the end of the partition to grow.
func (c *gatherCursor) deadline(group []index.Run) time.Time {
	if next := group[0].Last + 1; next != c.waiting {
		c.waiting, c.waitingSince = next, time.Now()
	}
	latest, idle := c.waitingSince.Add(maxGatherWait), c.endSince.Add(gatherIdleTime)
	if len(group) >= mergedRuns && idle.Before(latest) {
		return idle
	}
	return latest
}

// A gatherer works on one partition for one turn.
type gatherer struct {
	*writer
	livePartition

	cursor     *gatherCursor
	appended   Appended // since the last turn
	topicShare float64  // the partition's share of its topic's records
	runsLeft   int      // to examine in this turn
	firstMean  int      // the meanBytes of the first group that is due

	group []index.Run // consecutive runs from the cursor on that fit into one entry
	bytes int         // of group
}

func (p *gatherer) entryBytes() int { return min(p.config.MaxEntryBytes, movedBytes) }

func (p *gatherer) meanBytes() int { return p.bytes / len(p.group) }

// rank reports whether a group is due, and sets firstMean. It does not keep the group, since those of
// all partitions would take much memory, and might be outdated by their turn.
func (p *gatherer) rank() (due bool) {
	if due = p.findNext(); due {
		p.firstMean, p.runsLeft = p.meanBytes(), p.runsLeft+len(p.group)
	}
	p.group = nil
	return due
}

// findNext moves the cursor to the next group that should be gathered now, and reports whether there is one.
func (p *gatherer) findNext() bool {
	complete, err := p.search()
	if p.logError("cannot look for small batches", p.Partition, err); err != nil || complete || len(p.group) == 0 {
		return complete && err == nil
	}
	switch {
	case p.runsLeft <= 0:
		p.gathering.unfinished = true
	case p.isWorthCopying():
		p.cursor.dueAt = p.cursor.deadline(p.group)
		return !time.Now().Before(p.cursor.dueAt)
	default:
		p.cursor.settled, p.cursor.dueAt = p.group[len(p.group)-1].Last+1, time.Now().Add(maxGatherWait)
	}
	return false
}

// search reports whether it has found a group that is worth copying and cannot grow. Otherwise the
// group holds the last runs that it has examined.
func (p *gatherer) search() (complete bool, err error) {
	p.group, p.bytes = p.group[:0], 0
	start, _, _, err := p.LastLogStart(p.Partition)
	if err != nil {
		return false, err
	}
	stable, _, err := p.Transactions(p.Partition, p.cursor.end, p.cursor.end)
	if err != nil {
		return false, err
	}
	p.cursor.offset = max(p.cursor.offset, start)
	err = EachRun(p.config.Index, p.Partition, p.cursor.offset, min(stable, p.cursor.end), func(run *index.Run) (bool, error) {
		if len(p.group) > 0 && !p.canJoin(run) {
			if complete = p.isWorthCopying(); complete {
				return false, nil
			}
			p.group, p.bytes, p.cursor.offset = p.group[:0], 0, run.First
		}
		p.group, p.bytes = append(p.group, *run), p.bytes+int(run.Bytes)
		p.runsLeft--
		return p.runsLeft > 0, p.ctx.Err()
	})
	return complete, err
}

// canJoin reports whether a run can continue the group. A joined run has a single leader epoch.
func (p *gatherer) canJoin(run *index.Run) bool {
	first, last := &p.group[0], &p.group[len(p.group)-1]
	if run.IsCold() || last.IsCold() || run.First != last.Last+1 || run.Term != last.Term {
		return false
	}
	if max(run.Bytes, last.Bytes) >= movedBytes/minGatheredRuns || p.bytes+int(run.Bytes) > p.entryBytes() {
		return false
	}
	lifetime := lifetimeMs(p.options)
	return lifetime == forever || run.MaxTimestamp-min(lifetime/retentionDivisor, maxGatheredSpanMs) <= first.MaxTimestamp
}

// isWorthCopying reports whether the group's runs are small, will stay for a while, and lie between
// the records of other topics. The readers of a topic that fills the log read it in extents.
func (p *gatherer) isWorthCopying() bool {
	if len(p.group) < minGatheredRuns || p.meanBytes() >= smallRunBytes {
		return false
	}
	last := &p.group[len(p.group)-1]
	if last.MaxTimestamp >= 0 && p.config.Clock.Now().UnixMilli()-last.MaxTimestamp > lifetimeMs(p.options)-minGatheredLifeMs {
		return false
	}
	var runs spread
	for i := range p.group {
		runs.include(spreadOf(&p.group[i]))
	}
	return !runs.isDense(p.config.Log, p.topicShare)
}
