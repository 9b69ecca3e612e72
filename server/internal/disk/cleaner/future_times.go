package cleaner

import (
	"context"
	"time"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A run has the maximum of all timestamps up to it, so a record from the future passes its time on to every later
// run. This file ends that effect when the record is gone. See "Future timestamps" in server/DESIGN.md.

const (
	// skewMs is how far a time may lie ahead without being checked. It delays retention only by as much.
	skewMs = 60_000
	// farFutureMs is how far ahead a topic accepts timestamps by default. Later times are taken for mistakes.
	farFutureMs = 3_600_000
	// loweringTurn bounds how long a round reads records to lower times.
	loweringTurn = 5 * time.Second
	// maxLoweredRuns is how many runs one command covers, apart from those that are written meanwhile.
	maxLoweredRuns = 4096
)

// Times is the part of a Shard that knows the times of its runs.
type Times interface {
	// MaxTimestamp returns the time of a partition's last run, or -1. It does not search the index.
	MaxTimestamp(partition record.Partition) int64
	// StoredAt returns when the last records of a run were first written to the log. For the data of
	// earlier releases, it is the time of their last rewrite, or 0 if they are cold.
	StoredAt(run *index.Run) (int64, error)
	// LatestRecord reads a local or cold run, and returns the greatest timestamp from an offset on, or -1.
	LatestRecord(ctx context.Context, run *index.Run, from record.Offset) (offset record.Offset, timestamp int64, err error)

	// WatchTimes makes the leader remember the greatest timestamp of the batches that it accepts from now on.
	// All earlier batches are applied when it returns.
	WatchTimes(ctx context.Context, generation uint64, partition record.Partition) error
	// LowerTimes replicates bounds. If they reach the end that the partition had after WatchTimes,
	// set toEnd, so that they are extended over the batches that have followed.
	LowerTimes(ctx context.Context, generation uint64, bounds TimeBounds, toEnd bool) error
}

// TimeBounds are new times for the runs of a partition from an offset on.
type TimeBounds struct {
	Partition record.Partition
	First     record.Offset
	Bounds    []TimeBound // Their offsets and times ascend.
}

// A TimeBound says that no retained record up to an offset is later than a time. That stays true whatever
// is removed or rewritten afterwards.
type TimeBound struct {
	Last record.Offset
	Time int64 // milliseconds since 1970, or -1 if no record has a timestamp
}

// Add extends the bounds to an offset, given the greatest timestamp since the previous bound.
func (t *TimeBounds) Add(last record.Offset, latest int64) {
	if n := len(t.Bounds); n > 0 && latest <= t.Bounds[n-1].Time {
		t.Bounds[n-1].Last = last
		return
	}
	t.Bounds = append(t.Bounds, TimeBound{last, latest})
}

// AgesFrom returns the time from which compaction and tiering count a run's age. If its timestamp lies far in the
// future, that is when it was stored. Retention cannot use this, because it must keep a record until its own time.
func AgesFrom(s Times, run *index.Run, now int64) (int64, error) {
	if run.MaxTimestamp <= now+farFutureMs || run.IsCold() {
		return run.MaxTimestamp, nil
	}
	return s.StoredAt(run)
}

// A futureRun is a run that was found to hold a record with its time. It need not be read again while it stays the same.
type futureRun struct {
	run  index.Run
	from record.Offset // its first retained offset
}

// lowerTimes corrects the partitions whose runs have the time of a removed record.
func (c *Compactor) lowerTimes() {
	writers, left := c.writers(), loweringTurn
	for partition := range c.futureRuns {
		if topic, _ := c.config.View().Partition(partition); topic == nil {
			delete(c.futureRuns, partition)
		}
	}
	for topic := range c.config.View().Topics() {
		for i := range topic.Partitions {
			w, partition := writers[topic.Partitions[i].Shard], topic.Partitions[i].Partition
			if w == nil {
				continue
			}
			horizon := c.config.Clock.Now().UnixMilli() + skewMs
			run, err := w.findOutdatedTime(topic, i, horizon)
			if run != nil {
				began := time.Now()
				err = w.lowerTimesFrom(run, horizon, began.Add(left))
				left -= time.Since(began)
				if last, ok := c.examined[partition]; ok { // The new times may make a compaction due.
					c.examined[partition] = examined{end: last.end}
				}
			}
			if c.logError("cannot correct the times after a future record", partition, err); left <= 0 || c.ctx.Err() != nil {
				c.round.partial = c.round.partial || err == nil
				return
			}
		}
	}
}

// findOutdatedTime returns the first run whose time reaches the horizon, unless it holds a record with that time.
func (w *writer) findOutdatedTime(topic *meta.Topic, number int, horizon int64) (*index.Run, error) {
	partition := topic.Partitions[number].Partition
	if w.MaxTimestamp(partition) < horizon {
		delete(w.futureRuns, partition)
		return nil, nil
	}
	start, _, err := w.Offsets(partition)
	if err != nil {
		return nil, err
	}
	run, ok, err := w.config.Index.RunAtTime(partition, horizon)
	found, known := futureRun{run, max(start, run.First)}, w.futureRuns[partition]
	if err != nil || !ok || found == known {
		return nil, err
	}
	offset, latest, err := w.latestRecord(&run, start)
	if err != nil {
		return nil, err
	}
	if latest < run.MaxTimestamp {
		return &run, nil
	}
	w.futureRuns[partition] = found
	expires := topic.Options.Delete && !topic.Options.EventStore && topic.Options.RetentionMs >= 0
	if expires && latest > horizon+farFutureMs && latest != known.run.MaxTimestamp {
		w.config.Logger.Warn("retention by time stops at a record that is dated in the future; trim the partition, or set retention.bytes",
			"topic", topic.Name, "partition", number, "timestamp", latest, "trim_before", offset+1)
	}
	return nil, nil
}

func (w *writer) latestRecord(run *index.Run, from record.Offset) (record.Offset, int64, error) {
	if err := w.throttle(int(run.Bytes)); err != nil {
		return -1, -1, err
	}
	w.read.Add(int64(run.Bytes))
	return w.LatestRecord(w.ctx, run, from)
}

// lowerTimesFrom reads the runs from the first one that reaches the horizon, and gives them the times of their
// records. It ends at the deadline, or at a run whose time is right. The times ascend after every step, so
// the index can be searched meanwhile, and the next round or leader finds where to go on.
func (w *writer) lowerTimesFrom(first *index.Run, horizon int64, deadline time.Time) error {
	partition := first.Partition
	if err := w.WatchTimes(w.ctx, w.generation, partition); err != nil {
		return err
	}
	start, end, err := w.Offsets(partition)
	if err != nil {
		return err
	}
	latest, err := w.timeBefore(first, start, horizon)
	if err != nil {
		return err
	}
	bounds, runs := TimeBounds{Partition: partition, First: first.First}, 0
	err = EachRun(w.config.Index, partition, first.First, end, func(run *index.Run) (bool, error) {
		_, own, err := w.latestRecord(run, start)
		if err != nil {
			return false, err
		}
		latest = max(latest, own)
		bounds.Add(run.Last, latest)
		more := latest < run.MaxTimestamp && time.Now().Before(deadline)
		if runs++; more && runs%maxLoweredRuns == 0 && run.Last+1 < end {
			err = w.LowerTimes(w.ctx, w.generation, bounds, false)
			bounds = TimeBounds{Partition: partition, First: run.Last + 1}
		}
		return more, err
	})
	if err != nil || len(bounds.Bounds) == 0 {
		return err
	}
	return w.LowerTimes(w.ctx, w.generation, bounds, bounds.Bounds[len(bounds.Bounds)-1].Last+1 >= end)
}

// timeBefore returns a bound for the retained records before the first run that reaches the horizon.
func (w *writer) timeBefore(first *index.Run, start record.Offset, horizon int64) (int64, error) {
	if first.First <= start {
		return -1, nil
	}
	before, err := w.config.Index.Runs(first.Partition, first.First-1, 1, nil)
	if err != nil || len(before) == 0 {
		return horizon - 1, err
	}
	return min(before[0].MaxTimestamp, horizon-1), nil // After a gap, the lookup finds a later run.
}
