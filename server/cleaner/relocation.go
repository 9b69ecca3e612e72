package cleaner

import (
	"slices"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

const (
	// relocationInterval is how often segments that are mostly dead are looked for.
	relocationInterval = time.Minute
	// relocationFraction is the part of a segment that may be live when its records are moved: one byte is written to free at
	// least three.
	relocationFraction = 4
	// relocationDistance is how many segments before the active one are left alone: Raft needs the newest ones, and much of
	// what is new dies soon.
	relocationDistance = 2 * MinTrailingSegments
	// relocationPause is how long a segment is not looked at again that has more.
	relocationPause = time.Hour
)

// relocateSegments moves the live records of this node's partitions out of segments that are mostly dead. It takes room before it
// makes room, so a disk that is nearly full is left alone.
func (c *Compactor) relocateSegments() {
	active, now := c.config.Log.Active(), time.Now()
	seen := map[int64]time.Time{}
	for _, segment := range c.config.Log.Segments() {
		if c.ctx.Err() != nil || segment.Number > active-relocationDistance || c.config.Log.CheckSpace() != nil {
			break
		}
		if !segment.Sealed || segment.Unreadable {
			continue
		}
		if next := c.nextLook[segment.Number]; now.Before(next) {
			seen[segment.Number] = next
			continue
		}
		most := segment.Bytes / relocationFraction
		live, bytes, err := c.liveIn(segment.Number, most)
		if err != nil {
			c.config.Logger.Error("cannot find what is live in a segment", "segment", segment.Number, "error", err)
			continue
		}
		if bytes > most {
			seen[segment.Number] = now.Add(relocationPause)
			continue
		}
		if bytes > 0 && !slices.ContainsFunc(live, c.awaitsCompaction) {
			c.relocateSegment(segment.Number, live)
		}
	}
	c.nextLook = seen
}

// awaitsCompaction reports whether records of a compacted partition arrived after its last turn. After a long round over all
// partitions they can fill many segments, and the next turn would remove most of what was moved.
func (c *Compactor) awaitsCompaction(p livePartition) bool {
	last, isCompacted := c.examined[p.Partition]
	return isCompacted && last.end < p.NextOffset
}

func (c *Compactor) relocateSegment(segment int64, live []livePartition) {
	writers, moved := c.writers(), false
	for i := range live {
		if w := writers[live[i].shard]; w != nil {
			moved = true
			c.logError("cannot move records out of a segment", live[i].Partition, w.relocate(segment, &live[i]))
		}
	}
	if moved {
		c.config.OnRewrite()
	}
}

// A livePartition is what a segment holds of a partition that is not dead.
type livePartition struct {
	index.SegmentPartition
	shard record.Shard
}

// liveIn returns the partitions with live records in a segment, and their bytes. It stops when these are more than most. The events of
// streams are never moved: their entries tell when they were appended, and who loses the newest segment must not lose old events.
func (c *Compactor) liveIn(segment, most int64) (live []livePartition, bytes int64, err error) {
	rows, err := c.config.Index.Segment(segment)
	if err != nil {
		return nil, 0, err
	}
	for _, s := range c.config.Shards() {
		for _, p := range rows[s.ID()] {
			start, rewritten, _, err := s.LastLogStart(p.Partition)
			if err != nil || start >= p.NextOffset {
				continue
			}
			if topic, _ := c.config.View().Partition(p.Partition); topic != nil && topic.Options.EventStore {
				return nil, most + 1, nil // it stays, and so does the segment
			}
			if rewritten {
				if p.Bytes, err = c.bytesIn(segment, p.Partition, start, p.NextOffset); err != nil {
					return nil, 0, err
				}
			}
			if p.Bytes == 0 {
				continue
			}
			live = append(live, livePartition{p, s.ID()})
			if bytes += p.Bytes; bytes > most {
				return nil, bytes, nil
			}
		}
	}
	return live, bytes, nil
}

// bytesIn returns how many bytes of a rewritten partition are read from a segment.
func (c *Compactor) bytesIn(segment int64, partition record.Partition, from, to record.Offset) (bytes int64, err error) {
	var runs []index.Run
	for from < to {
		if runs, err = c.config.Index.Runs(partition, from, runsPerLookup, runs[:0]); err != nil || len(runs) == 0 {
			break
		}
		for i := range runs {
			if log.SegmentOf(runs[i].Position) == segment {
				bytes += int64(runs[i].Bytes)
			}
		}
		from = runs[len(runs)-1].Last + 1
	}
	return bytes, err
}

// relocate writes the runs of a partition that lie in a segment again.
func (w *writer) relocate(segment int64, live *livePartition) error {
	start, _, err := w.Offsets(live.Partition)
	if err != nil {
		return err
	}
	next := Rewrite{}
	flush := func() error {
		if len(next.Batches) == 0 {
			return nil
		}
		err := w.rewrite(&next)
		next = Rewrite{}
		return err
	}
	err = w.eachRun(live.Partition, start, live.NextOffset, func(run *index.Run) (bool, error) {
		if log.SegmentOf(run.Position) != segment {
			return true, flush()
		}
		if len(next.Batches) > 0 && len(next.Batches)+int(run.Bytes) > w.config.MaxEntryBytes {
			if err := flush(); err != nil {
				return false, err
			}
		}
		if err := w.addCopy(&next, run); err != nil {
			return false, err
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	return flush()
}

// addCopy adds a copy of a run to what is to be written.
func (w *writer) addCopy(next *Rewrite, run *index.Run) error {
	stored, release, err := w.readRun(run)
	if err != nil {
		return err
	}
	defer release()
	next.extend(run)
	next.Batches = append(next.Batches, stored...)
	return nil
}
