package cleaner

import (
	"slices"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// DefaultRelocationDistance is how many of the newest segments are left alone: Raft needs them, and much of what is new dies soon.
// With this default, that lasts only until they have settled.
const DefaultRelocationDistance = 2 * MinTrailingSegments

const (
	// relocationInterval is how often segments that are mostly dead are looked for, and for how long they are moved before
	// compaction has its turn again.
	relocationInterval = time.Minute
	// pressureChecks is how often the disks are checked while a segment's worth of records is moved.
	pressureChecks = 32
	// maxRelocationPause bounds the time between two looks at a segment that has more. That time doubles with each look, so what
	// expires after minutes does not keep its space for an hour.
	maxRelocationPause = time.Hour
	// eventsPause is that time if its events alone are too much. It takes a scan to find that out, and events do not expire.
	eventsPause = 24 * time.Hour
	// smallShare divides a segment's size. Moving less than the result costs little time and room.
	smallShare = 8
	// movedBytes bounds an entry of moved records. It becomes one run, which expires as a whole and
	// is read as a whole for a single event.
	movedBytes = 32 << 10
)

// A recheck says when a segment that had to stay is looked at again.
type recheck struct {
	next  time.Time
	pause time.Duration // until then
	// tiered has the most records in the segment that will go to the tier, or is nil. Their upload ends the pause.
	tiered *livePartition
}

func (r recheck) isUploaded() bool {
	if r.tiered == nil {
		return false
	}
	start, _, _, err := r.tiered.shard.LastLogStart(r.tiered.Partition)
	return err == nil && start >= r.tiered.NextOffset
}

// relocateSegments moves the live records of this node's partitions out of segments that are mostly dead.
func (c *Compactor) relocateSegments() {
	start := time.Now()
	var until time.Time
	var borrowed int64 // by all leaders, from a full disk
	c.unconfirmed, c.relocatedIn = false, c.config.Log.Active()
	for _, segment := range c.planRelocation(start) {
		writers := c.writers()
		if c.isInterrupted() || len(writers) == 0 {
			return
		}
		last, r := c.rechecks[segment.Number], c.newRelocation(segment, writers)
		r.until = until
		pause, err := r.run(min(max(2*last.pause, relocationInterval), maxRelocationPause))
		if err != nil && c.ctx.Err() == nil {
			c.config.Logger.Error("cannot find what is live in a segment", "segment", segment.Number, "error", err)
		}
		if pause > 0 {
			c.rechecks[segment.Number] = recheck{start.Add(pause), pause, r.largestTiered()}
		}
		if until = r.until; r.isOver() {
			c.unfinished = segment.Number
			return
		}
		if !r.moved || c.pressure != log.DiskFull {
			continue
		}
		if borrowed += r.bytes; !c.hasTier() || borrowed > r.size/smallShare {
			// The borrowed room comes back only when all leaders have left the segment, so none may hurry ahead.
			c.round.partial = len(writers) == len(c.config.Shards())
			return
		}
	}
}

func (c *Compactor) newRelocation(segment log.SegmentInfo, writers map[record.Shard]*writer) *relocation {
	most, now := c.maxLiveShare(segment.Number)
	if segment.Number == c.unfinished { // until it is gone, the copies only take room
		now = 1
	}
	size := float64(segment.Bytes)
	return &relocation{Compactor: c, writers: writers, segment: segment.Number, size: segment.Bytes, most: int64(most * size), mostNow: int64(now * size)}
}

// A relocation looks at one segment, and moves what is live in it if that is little.
type relocation struct {
	*Compactor
	writers map[record.Shard]*writer
	segment int64
	size    int64     // of the segment
	most    int64     // bytes that may be live
	mostNow int64     // the same at the producers' present rate
	until   time.Time // compaction's turn; zero before the round's first move, since a search may take as long

	live    []livePartition
	bytes   int64 // of live
	scanned bool  // the segment's entries were read
	moved   bool  // some records have left
}

// isOver reports whether the rest has to wait for the next round.
func (r *relocation) isOver() bool {
	return r.unconfirmed || r.pressure == log.DiskExhausted || r.moved && time.Now().After(r.until)
}

// A livePartition is what a segment holds of a partition that is not dead.
type livePartition struct {
	index.SegmentPartition
	shard      Shard
	start      record.Offset      // no earlier record is live in the segment
	options    *meta.TopicOptions // nil while this node does not know the topic
	hasStreams bool
}

// run returns for how long the segment need not be looked at again; usually that is backoff if it has too much.
func (r *relocation) run(backoff time.Duration) (pause time.Duration, err error) {
	movable, err := r.findLive()
	switch {
	case err != nil:
		return 0, err
	case r.bytes > r.most:
		return backoff, nil
	case r.bytes > r.mostNow, r.awaitsUpload():
		return relocationInterval, nil
	case !movable || slices.ContainsFunc(r.live, r.awaitsCompaction):
		return 0, nil
	case !slices.ContainsFunc(r.live, func(p livePartition) bool { return r.writers[p.shard.ID()] != nil }):
		if r.scanned {
			return backoff, nil
		}
		return 0, nil
	}
	events, err := r.addFooters()
	switch {
	case err != nil:
		return 0, err
	case events > r.most:
		return eventsPause, nil
	case r.bytes > r.most:
		return backoff, nil
	}
	if r.until.IsZero() {
		r.until = time.Now().Add(relocationInterval)
	}
	for i := range r.live {
		if p := &r.live[i]; r.writers[p.shard.ID()] != nil && !r.isOver() {
			r.logError("cannot move records out of a segment", p.Partition, r.move(r.writers[p.shard.ID()], p))
		}
	}
	if r.moved {
		r.config.Logger.Info("live records moved", "segment", r.segment, "bytes", r.bytes, "event_bytes", events)
	}
	r.config.OnRewrite()
	return 0, nil
}

// awaitsUpload reports whether much of a new segment may soon go to the tier. Copies would take room, and
// make a running upload start again.
func (r *relocation) awaitsUpload() bool {
	var tiered int64
	for i := range r.live {
		if r.live[i].uploads() {
			tiered += r.live[i].Bytes
		}
	}
	return tiered > r.size/smallShare && r.segment > lastSettled(r.config.Log.Segments())
}

func (p *livePartition) uploads() bool { return p.options != nil && p.options.Uploads }

func (r *relocation) largestTiered() (largest *livePartition) {
	for _, p := range r.live {
		if p.uploads() && (largest == nil || p.Bytes > largest.Bytes) {
			largest = &p
		}
	}
	return largest
}

// awaitsCompaction reports whether records of a compacted partition arrived after its last turn. After a long round over all
// partitions they can fill many segments, and the next turn would remove most of what was moved.
func (c *Compactor) awaitsCompaction(p livePartition) bool {
	last, isCompacted := c.examined[p.Partition]
	return isCompacted && last.end < p.NextOffset
}

// findLive finds the partitions with live records in the segment, until their bytes are too many. It reports whether all can be moved now.
func (r *relocation) findLive() (movable bool, err error) {
	rows, err := r.config.Index.Segment(r.segment)
	if err != nil {
		return false, err
	}
	var unknown []livePartition // They come last, because the others may already have too much.
	for _, s := range r.config.Shards() {
		for _, row := range rows[s.ID()] {
			start, rewritten, _, err := s.LastLogStart(row.Partition)
			if err != nil || start >= row.NextOffset || r.config.View().IsDeleted(row.Partition) {
				continue
			}
			p := livePartition{SegmentPartition: row, shard: s, start: start}
			if topic, _ := r.config.View().Partition(row.Partition); topic != nil {
				p.options, p.hasStreams = &topic.Options, topic.Options.EventStore
			}
			if rewritten && !r.seemsUnmoved(&p) {
				unknown = append(unknown, p)
			} else if !r.addLive(p) {
				return false, nil
			}
		}
	}
	for _, p := range unknown {
		if p.Bytes, err = r.remainingBytes(&p); err != nil || !r.addLive(p) {
			return false, err
		}
	}
	return !slices.ContainsFunc(r.live, func(p livePartition) bool { return p.options == nil }), nil
}

// addLive counts a partition's bytes, and reports whether the sum is still small enough to move.
func (r *relocation) addLive(p livePartition) bool {
	if p.Bytes > 0 {
		r.live, r.bytes = append(r.live, p), r.bytes+p.Bytes
	}
	return r.bytes <= r.most
}

func (p *livePartition) needsSummary() bool {
	return p.options != nil && needsSummary(p.options, p.NextOffset-p.start)
}

// seemsUnmoved reports whether to count all bytes of a rewritten partition as live, because its last
// record is still in the segment and an exact count would take a scan. That count meets any error again.
func (r *relocation) seemsUnmoved(p *livePartition) bool {
	if !p.needsSummary() {
		return false
	}
	stays, _ := isIn(r.config.Index, r.segment, p.Partition, p.NextOffset-1)
	return stays
}

// remainingBytes returns how many bytes of a rewritten partition are read from the segment. It leaves
// out events that another node is moving.
func (r *relocation) remainingBytes(p *livePartition) (bytes int64, err error) {
	if p.hasStreams && r.writers[p.shard.ID()] == nil {
		return 0, nil
	}
	if p.needsSummary() {
		if _, err := r.summarize(p); err != nil {
			return 0, err
		}
	}
	err = EachRun(r.config.Index, p.Partition, p.start, p.NextOffset, func(run *index.Run) (bool, error) {
		if log.SegmentOf(run.Position) == r.segment {
			bytes += int64(run.Bytes)
		}
		return true, nil
	})
	return bytes, err
}

// addFooters counts the versions of events as live, and returns the bytes of all events. Versions may be larger than compressed
// batches: a segment that is full of them would be moved again and again.
func (r *relocation) addFooters() (events int64, err error) {
	for i := range r.live {
		if p := &r.live[i]; p.hasStreams {
			summary, err := r.summarize(p)
			if err != nil {
				return 0, err
			}
			r.bytes += summary.FooterBytes
			events += p.Bytes + summary.FooterBytes
		}
	}
	return events, nil
}

// summarize returns the summary of a partition's events, and moves its start to the first of them.
func (r *relocation) summarize(p *livePartition) (EventSummary, error) {
	r.scanned = true
	summary, err := r.events.get(p.shard, r.segment, p.Partition)
	if err != nil {
		return summary, err
	}
	p.start = max(p.start, summary.First)
	return summary, r.throttle(int(summary.FooterBytes))
}

// move writes the runs of a partition that lie in the segment again, until the round is over.
func (r *relocation) move(w *writer, live *livePartition) error {
	start, _, err := w.Offsets(live.Partition)
	if err != nil {
		return err
	}
	limit := min(w.config.MaxEntryBytes, movedBytes)
	var next Rewrite
	flush := func() error {
		if len(next.Batches) == 0 {
			return nil
		}
		if err := w.rewrite(&next, live.options); err != nil {
			return err
		}
		r.lastCopy[r.config.Log.Active()] = time.Now()
		if r.unchecked += int64(next.Bytes()); r.unchecked >= r.size/pressureChecks {
			r.pressure, r.unchecked = r.config.Pressure(r.ctx), 0
		}
		next, r.moved = Rewrite{}, true
		return nil
	}
	err = EachRun(w.config.Index, live.Partition, max(start, live.start), live.NextOffset, func(run *index.Run) (bool, error) {
		if log.SegmentOf(run.Position) != r.segment {
			return !r.isOver(), flush()
		}
		commands, err := w.readCommands(live, run)
		if err != nil {
			return false, err
		}
		if next.Bytes()+int(run.Bytes)+len(commands) > limit || run.First != next.Last.Last+1 {
			if err := flush(); err != nil || r.isOver() {
				return false, err
			}
		}
		return true, w.addCopy(&next, run, commands)
	})
	if err != nil {
		return err
	}
	return flush()
}

// readCommands returns the commands that have to go with a run, at the speed that is allowed.
func (w *writer) readCommands(live *livePartition, run *index.Run) ([]byte, error) {
	if !live.hasStreams {
		return nil, nil
	}
	commands, read, err := w.ReadEventCommands(run)
	if err != nil {
		return nil, err
	}
	w.read.Add(int64(read))
	return commands, w.throttle(read)
}

// addCopy adds a copy of a run to what is to be written.
func (w *writer) addCopy(next *Rewrite, run *index.Run, commands []byte) error {
	if err := w.countRead(run); err != nil {
		return err
	}
	stored, release, err := w.ReadRun(run)
	if err != nil {
		return err
	}
	defer release()
	next.Extend(run)
	next.Batches = append(next.Batches, stored...)
	next.Commands = append(next.Commands, commands...)
	return nil
}
