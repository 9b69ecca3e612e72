package log

import (
	"cmp"
	"slices"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

const (
	// DenseShare is the share of the log from which on a reader does better to read all of it.
	DenseShare = 0.25
	// ReadAheadBytes is about how far ReadSequential reads beyond the run that it was asked for.
	ReadAheadBytes = prefetchExtents * extentBytes

	// ReadCostBytes is about how many bytes a disk transfers in the time that one more read takes.
	ReadCostBytes = 2 * maxPlannedGap

	// maxPlannedGap is the largest gap before a run that is read and not skipped. It doubles for a run
	// below tinyRunBytes: such runs are so many that they would use up a cloud volume's reads per second.
	maxPlannedGap = 16 << 10
	tinyRunBytes  = 2 << 10
	// The kernel ignores the part of a request that exceeds the device's limit, so the rest of a range is
	// requested again after every minDeviceBytes. maxAnnouncedBytes bounds the pages that it looks up each time.
	minDeviceBytes    = 256 << 10
	maxAnnouncedBytes = 1 << 20
)

// Footprint estimates how much of the log a run takes. The first run of an entry accounts for the
// entry's header and padding.
func Footprint(run *index.Run) int64 {
	if run.Start == 0 {
		return int64(run.Bytes) + record.RowBytes + segment.Align
	}
	return int64(run.Bytes) + record.RowBytes
}

// A ReadPlan collects the runs that a reader is about to pass to Shard.ReadRun or Shard.ReadInEntry.
// The zero value is an empty plan. See "Planned reads" in DESIGN.md.
type ReadPlan struct {
	log    *Log
	ranges []logRange
}

type logRange struct{ entry, start, end record.Position }

func rangeOf(run *index.Run) logRange {
	start := run.Position + segment.HeaderBytes + record.Position(run.Start)
	return logRange{run.Position, start, start + record.Position(run.Bytes)}
}

// isNear reports whether a read that has reached a position should go on through the range.
func (r logRange) isNear(at record.Position) bool {
	if r.end-r.start < tinyRunBytes {
		return r.start-at <= ReadCostBytes
	}
	return r.start-at <= maxPlannedGap
}

// Add adds runs of a shard until they have reached a size, and returns their number. It leaves out
// those that are in memory or in the tier.
func (p *ReadPlan) Add(s *Shard, runs []index.Run, bytes int) (count int) {
	p.log = s.log
	tailStart := s.log.tail.startPosition()
	for ; count < len(runs) && bytes > 0; count++ {
		run := &runs[count]
		bytes -= int(run.Bytes)
		if s.isOnlyInFile(run, tailStart) {
			p.ranges = append(p.ranges, rangeOf(run))
		}
	}
	return count
}

// isOnlyInFile reports whether a run is local, and in none of the log's own caches.
func (s *Shard) isOnlyInFile(run *index.Run, tailStart record.Position) bool {
	return !run.IsCold() && run.Position < tailStart && !s.log.recent.has(s.number, run.Position) && !s.log.readAhead.has(run.Position)
}

// NeedsDisk reports whether a read of a run is known to have to wait for the disk.
func (s *Shard) NeedsDisk(run *index.Run) bool {
	return s.isOnlyInFile(run, s.log.tail.startPosition()) && !s.log.isCached(rangeOf(run).start)
}

// Announce makes the kernel load the runs into the page cache, and neighbours with a single read.
// It does not wait for the data. The reads that follow report any error.
func (p *ReadPlan) Announce() {
	slices.SortFunc(p.ranges, func(a, b logRange) int { return cmp.Compare(a.start, b.start) })
	for rest := p.ranges; len(rest) > 0; {
		number := SegmentOf(rest[0].start)
		count := 1
		for count < len(rest) && SegmentOf(rest[count].start) == number {
			count++
		}
		// A request for each run would cost as much as its read, so the later members of a group make none.
		if !p.log.isLoadedWidely(rest[0].start) || !p.log.isLoadedWidely(rest[count-1].start) {
			p.log.announce(number, rest[:count])
		}
		rest = rest[count:]
	}
}

// Announce is a ReadPlan with a single call of Add.
func (s *Shard) Announce(runs []index.Run, bytes int) (count int) {
	var plan ReadPlan
	count = plan.Add(s, runs, bytes)
	plan.Announce()
	return count
}

// announce passes sorted ranges of one segment to the kernel.
func (l *Log) announce(number int64, ranges []logRange) {
	h, err := l.readers.acquire(number)
	if err != nil {
		return
	}
	defer l.readers.release(h)
	for len(ranges) > 0 {
		joined := ranges[0]
		for ; len(ranges) > 0 && ranges[0].isNear(joined.end); ranges = ranges[1:] {
			joined.end = max(joined.end, ranges[0].end)
		}
		l.stats.plannedBytes.Add(int64(joined.end - joined.start))
		for at := joined.start; at < joined.end; at += minDeviceBytes {
			_, offset := segment.SplitPosition(at)
			l.stats.plannedReads.Add(1)
			_ = h.file.Prefetch(offset, int64(min(joined.end-at, maxAnnouncedBytes))) // Pebble returns an error even on success.
		}
	}
}

// ReadRun is Read with one call to the disk instead of three, since it checks the batches against
// the index and not against their entry's footer. They have the leader epoch of either the run or the
// entry, which differ only after a rewrite.
func (s *Shard) ReadRun(run *index.Run) ([]byte, *frame.Frame, error) {
	if payload, f, ok := s.cached(run.Position); ok {
		return slicePayload(payload, f, run.Index, run.Start, run.Bytes)
	}
	if b, f := s.log.readAhead.peek(s.number, run); f != nil {
		return b, f, nil
	}
	if f := s.log.readBatches(run); f != nil {
		return f.Bytes(), f, nil
	}
	return s.Read(run.Index, run.Position, run.Start, run.Bytes) // It tells compaction, purges and damage apart.
}

// readBatches returns nil unless the disk has valid batches for all offsets of a run.
func (l *Log) readBatches(run *index.Run) *frame.Frame {
	h, err := l.reader(run.Position)
	if err != nil {
		return nil
	}
	defer l.readers.release(h)
	f := l.config.Pool.Get(int(run.Bytes))
	_, offset := segment.SplitPosition(rangeOf(run).start)
	if n, err := readAt(h.Source, f.Bytes(), offset); err != nil || n != int(run.Bytes) || !verifyAndStamp(f.Bytes(), run) {
		f.Release()
		return nil
	}
	return f
}

// verifyAndStamp reports whether batches have valid checksums and exactly the offsets of a run. A
// checksum does not cover the leader epoch either, so the stored one is replaced.
func verifyAndStamp(batches []byte, run *index.Run) bool {
	next := run.First
	for len(batches) > 0 {
		batch, rest, err := record.NextBatch(batches)
		if err != nil || batch.BaseOffset() != next || record.CheckBatch(batch) != nil {
			return false
		}
		batch.Stamp(next, run.Term.Epoch())
		next, batches = batch.LastOffset()+1, rest
	}
	return next == run.Last+1
}
