package cleaner

import (
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// keepsOriginals reports whether a segment stays as a spare copy of gathered records. A cluster that loses
// data loses the end of its logs, which must not take old records with it. So a segment that is too full
// for relocation stays while copies of its records are in the newest two segments, unless space is needed.
// The search begins at the partition first, which is likely to end it.
func (c *Cleaner) keepsOriginals(segment int64, shards []Shard, rows map[record.Shard][]index.SegmentPartition, first record.Partition) bool {
	view, active := c.config.View(), c.config.Log.Active()
	if c.config.Log.Pressure() >= log.DiskCrowded {
		return false
	}
	bytes, hasNewCopies := int64(0), false
	for _, s := range shards {
		for _, p := range startingAt(rows[s.ID()], func(p index.SegmentPartition) bool { return p.Partition == first }) {
			topic, _ := view.Partition(p.Partition)
			start, rewritten, _, err := s.LastLogStart(p.Partition)
			if err != nil || start >= p.NextOffset || topic == nil || !isGathered(&topic.Options) {
				continue
			}
			if !rewritten { // The segment is live, which the caller finds out without a lookup for each partition.
				return false
			}
			if bytes += p.Bytes; hasNewCopies {
				continue
			}
			runs, _ := c.config.Index.Runs(p.Partition, p.NextOffset-1, 1, nil) // The check for live records meets any error again.
			hasNewCopies = len(runs) > 0 && MayBeJoined(&runs[0]) && log.SegmentOf(runs[0].Position) >= active-1
		}
	}
	return hasNewCopies && bytes > c.config.Log.SegmentBytes()/minGain
}
