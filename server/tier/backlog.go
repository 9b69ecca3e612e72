package tier

import (
	"cmp"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

// shortDivisor says how much smaller slices may be when a disk is about to fill up.
const shortDivisor = 32

// A backlog adds up a partition's local runs as they arrive and become due, so that a round looks only at
// what is new. A rewrite can make the sums inexact, which moves records a little early or late.
type backlog struct {
	options  meta.TopicOptions
	crowded  bool // A disk is filling up, so all records are due.
	isBehind bool // More is due than fits into a slice.

	start, dueEnd, end record.Offset // The runs from start are due up to dueEnd, and counted up to end.
	dueBytes, bytes    int64
	next               index.Run // the run at dueEnd, if it was looked up, with the time from which it ages
	dueSince           time.Time
	readySince         time.Time // since when enough for a slice has been due without a break
}

// update counts the runs before an offset, and those that are due up to a limit.
func (b *backlog) update(db *index.Index, times cleaner.Times, partition record.Partition, stable record.Offset, now, limit int64) error {
	if b.options.LocalBytes >= 0 {
		err := cleaner.EachRun(db, partition, b.end, stable, func(run *index.Run) (bool, error) {
			b.end, b.bytes = run.Last+1, b.bytes+int64(run.Bytes)
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	isDue := func(run *index.Run) bool {
		ms, bytes := b.options.LocalMs, b.options.LocalBytes
		return run.Last < stable && b.dueBytes < limit &&
			(b.crowded || ms == 0 || ms > 0 && run.MaxTimestamp < now-ms || bytes >= 0 && b.bytes-b.dueBytes-int64(run.Bytes) >= bytes)
	}
	if b.next.Index != 0 && b.next.Last >= b.dueEnd && b.next.MaxTimestamp <= now && !isDue(&b.next) {
		return nil
	}
	return cleaner.EachRun(db, partition, b.dueEnd, stable, func(run *index.Run) (bool, error) {
		if b.options.LocalMs > 0 && !b.crowded {
			var err error
			if run.MaxTimestamp, err = cleaner.AgesFrom(times, run, now); err != nil {
				return false, err
			}
		}
		if b.next = *run; !isDue(run) {
			return false, nil
		}
		if b.dueEnd == b.start {
			b.dueSince = time.Now()
		}
		b.dueEnd, b.dueBytes = run.Last+1, b.dueBytes+int64(run.Bytes)
		return true, nil
	})
}

// ready returns a partition's backlog if it is time to upload its due runs, and otherwise nil.
func (l *leader) ready(partition record.Partition, options *meta.TopicOptions, pressure log.Pressure) (*backlog, error) {
	start, _, _, err := l.shard.LastLogStart(partition)
	if err != nil {
		return nil, err
	}
	_, end, err := l.shard.Offsets(partition)
	if err != nil {
		return nil, err
	}
	stable, _, err := l.shard.Transactions(partition, end, end)
	if err != nil {
		return nil, err
	}
	b, crowded := l.backlogs[partition], pressure >= log.DiskCrowded
	if b == nil || b.start != start || b.options != *options || b.crowded && !crowded {
		b = &backlog{options: *options, start: start, dueEnd: start, end: start}
		l.backlogs[partition] = b
	}
	b.crowded = crowded
	enough := min(l.config.SliceBytes, options.SegmentBytes)
	if err := b.update(l.config.Index, l.shard, partition, stable, l.config.Now().UnixMilli(), 2*enough); err != nil {
		return nil, err
	}
	b.isBehind = b.dueBytes >= 2*enough
	if pressure >= log.DiskShort {
		enough /= shortDivisor
	}
	if b.dueEnd == b.start || b.dueBytes < enough && time.Since(b.dueSince).Milliseconds() < options.SegmentMs {
		b.readySince = time.Time{}
		return nil, nil
	}
	b.readySince = cmp.Or(b.readySince, time.Now())
	return b, nil
}
