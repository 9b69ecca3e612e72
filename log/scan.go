package log

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

const (
	// entriesPerScanPass is the number of indexes that a scan collects in one pass over the segments.
	entriesPerScanPass = 32 << 10
	// backfillAhead limits how many bytes Backfill may queue before they are durable.
	backfillAhead = 4 << 20
)

// Scan visits the retained, final entries in [from, through] in the order of their indexes, including backfilled
// ones and those before the Raft log. If an index was written several times, it visits the last entry that was
// not superseded. It first waits until everything queued before is durable. Entries may be missing if retention
// removes their segment during the scan, or if they are damaged and all other nodes have discarded them. The tail
// is checked; it is valid only until visit returns. An error of visit ends the scan and is returned unchanged.
func (s *Shard) Scan(from, through record.Index, visit func(info EntryInfo, tail []byte) error) error {
	if err := s.log.writer.waitForAll(); err != nil {
		return err
	}
	low, high := s.retained()
	from, through = max(from, low), min(through, high)
	if low == 0 {
		return nil
	}
	var tail []byte
	for next := from; next <= through && next >= from; {
		found, err := s.collect(next, min(through, next+entriesPerScanPass-1))
		next += entriesPerScanPass
		if err != nil {
			return fmt.Errorf("scan entries %d to %d of shard %d: %w", from, through, s.number, err)
		}
		for i := range found {
			h := &found[i]
			if h.Index == 0 {
				continue
			}
			tail, err = s.readTail(h, tail)
			if number, _ := segment.SplitPosition(h.Position); s.log.isRemoved(number, err) {
				next = h.Index // another segment may have a copy
				break
			}
			if isDiscardedEverywhere(err) {
				continue
			}
			if err != nil {
				return fmt.Errorf("scan entry %d of shard %d: %w", h.Index, s.number, err)
			}
			if err := visit(infoOf(h), tail); err != nil {
				return err
			}
		}
	}
	return nil
}

func infoOf(h *segment.Header) EntryInfo {
	return EntryInfo{Index: h.Index, Term: h.Term, Kind: h.Kind, Bytes: h.PayloadBytes, Position: h.Position}
}

// ScanSegment visits all entries of the shard in one segment in the order in which they were written, including
// backfilled, uncommitted and superseded ones. Like Scan, it waits for queued entries, since callers may remove a
// segment without entries. Tails and errors are as in Scan.
func (s *Shard) ScanSegment(number int64, visit func(info EntryInfo, tail []byte) error) error {
	if err := s.log.writer.waitForAll(); err != nil {
		return err
	}
	for _, p := range s.log.writer.shardRanges(s.number) {
		if p.number != number || p.indexes.Low == 0 {
			continue
		}
		r, err := s.log.readers.acquire(number)
		if s.log.isRemoved(number, err) {
			return nil
		}
		if err != nil {
			return err
		}
		defer s.log.readers.release(r)
		return s.visitPart(r, &p, visit)
	}
	return nil
}

func (s *Shard) visitPart(r *reader, p *shardRange, visit func(info EntryInfo, tail []byte) error) error {
	var tail []byte
	_, at := segment.SplitPosition(p.start)
	_, to := segment.SplitPosition(p.end)
	for c := segment.NewCursor(r.File, at, to); ; {
		h, err := c.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if h.Kind == segment.KindDurableMarker || h.IsMarker() || h.Shard != s.number {
			continue
		}
		if tail, err = s.tailOf(r, &h, tail); isDiscardedEverywhere(err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("scan entry %d of shard %d: %w", h.Index, s.number, err)
		}
		if err := visit(infoOf(&h), tail); err != nil {
			return err
		}
	}
}

func (s *Shard) readTail(h *segment.Header, dst []byte) ([]byte, error) {
	r, err := s.log.reader(h.Position)
	if err != nil {
		return dst, err
	}
	defer s.log.readers.release(r)
	return s.tailOf(r, h, dst)
}

// tailOf reads an entry's tail into dst. If it is damaged, it gets the entry from another node.
func (s *Shard) tailOf(r *reader, h *segment.Header, dst []byte) ([]byte, error) {
	dst, err := r.ReadTail(h, dst)
	if IsDamage(err) && s.log.direct.Load() { // See readChecked.
		if tail, directErr := s.log.directFile(r.Number).ReadTail(h, dst); directErr == nil {
			return tail, nil
		}
	}
	if err == nil {
		return dst, nil
	}
	_, offset := segment.SplitPosition(h.Position)
	if now, headerErr := r.ReadHeader(offset); headerErr == nil && now.TailCRC != h.TailCRC { // It was purged since h was read.
		return s.tailOf(r, &now, dst)
	}
	payload, f, err := s.log.repairer.readRepaired(s, infoOf(h), err)
	if err != nil {
		return dst, err
	}
	defer f.Release()
	size := len(payload)
	if h.Kind == segment.KindCommand { // The other node may have purged other batches.
		size, err = record.FooterSize(payload)
	}
	return append(dst[:0], payload[len(payload)-size:]...), err
}

// isDiscardedEverywhere reports whether an entry is damaged here and all other nodes have discarded it.
func isDiscardedEverywhere(err error) bool { return IsDamage(err) && errors.Is(err, ErrNotFound) }

// isRemoved reports whether err is due to the removal of the segment in the meantime.
func (l *Log) isRemoved(number int64, err error) bool {
	if !errors.Is(err, ErrNotFound) {
		return false
	}
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	return !slices.ContainsFunc(l.writer.segments, func(p *segmentState) bool { return p.number == number })
}

// RetainedFirst returns the lowest index on disk, including backfilled entries, or 0.
func (s *Shard) RetainedFirst() record.Index {
	low, _ := s.retained()
	return low
}

// IndexesIn returns the lowest and the highest index of the shard's entries in a segment, or zeros.
func (s *Shard) IndexesIn(number int64) (low, high record.Index) {
	for _, p := range s.log.writer.shardRanges(s.number) {
		if p.number == number {
			return p.indexes.Low, p.indexes.High
		}
	}
	return 0, 0
}

func (s *Shard) retained() (low, high record.Index) {
	for _, p := range s.log.writer.shardRanges(s.number) {
		if p.indexes.Low == 0 {
			continue
		}
		if low == 0 || p.indexes.Low < low {
			low = p.indexes.Low
		}
		high = max(high, p.indexes.High)
	}
	return low, high
}

// shardRange describes what a segment holds of a shard.
type shardRange struct {
	number     int64
	start, end record.Position // of the durable records
	indexes    segment.IndexRange
}

// shardRanges returns the segments with entries or markers of a shard, in order.
func (w *writer) shardRanges(shard record.Shard) []shardRange {
	w.mu.Lock()
	defer w.mu.Unlock()
	durable := record.Position(w.durable.Load())
	var ranges []shardRange
	for _, p := range w.segments {
		part := shardRange{number: p.number, start: p.start, end: p.end}
		switch {
		case p.unreadable || p.start >= durable:
			continue
		case p.end != 0:
			part.indexes = p.indexes[shard]
		case w.shardStates[shard] != nil:
			part.indexes = w.shardStates[shard].indexes
		}
		if part.end == 0 || part.end > durable {
			part.end = durable
		}
		if part.indexes.Low != 0 || part.indexes.Superseded.From != 0 {
			ranges = append(ranges, part)
		}
	}
	return ranges
}

// collect returns the headers of the final entries in [from, through]. Those that are not retained have index 0.
func (s *Shard) collect(from, through record.Index) ([]segment.Header, error) {
	found := make([]segment.Header, through-from+1)
	ranges := s.log.writer.shardRanges(s.number)
	for len(ranges) > 0 {
		p := &ranges[0]
		ranges = ranges[1:]
		if !p.indexes.Overlaps(from, through) {
			continue
		}
		err := s.collectPart(p, from, found)
		switch {
		case s.log.isRemoved(p.number, err):
			// The removed segment may have superseded entries of an older one, which was then removed first.
			// Start over with the remaining segments.
			clear(found)
			ranges = s.log.writer.shardRanges(s.number)
		case err != nil:
			return nil, err
		}
	}
	return found, nil
}

func (s *Shard) collectPart(p *shardRange, from record.Index, found []segment.Header) error {
	r, err := s.log.readers.acquire(p.number)
	if err != nil {
		return err
	}
	defer s.log.readers.release(r)
	through := from + record.Index(len(found)) - 1
	_, at := segment.SplitPosition(p.start)
	_, to := segment.SplitPosition(p.end)
	for c := segment.NewCursor(r.File, at, to); ; {
		h, err := c.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		switch {
		case h.Kind == segment.KindDurableMarker || h.Shard != s.number:
		case h.IsMarker():
			marker := h
			superseded, err := r.ReadSuperseded(&marker)
			if err != nil {
				return err
			}
			if superseded.From == 0 {
				continue
			}
			for i := max(from, superseded.From); i <= min(through, superseded.Last); i++ {
				if !found[i-from].IsBackfill() {
					found[i-from] = segment.Header{}
				}
			}
		case h.Index >= from && h.Index <= through:
			found[h.Index-from] = preferred(found[h.Index-from], h)
		}
	}
}

// preferred chooses between two records with the same index. A backfilled entry is final: one that Raft
// appended at this index is a copy of it, or will be truncated. Of two copies, the one with the longer
// footer wins, since the other node may have purged batches that this node's state still refers to.
func preferred(earlier, later segment.Header) segment.Header {
	if !earlier.IsBackfill() && !later.IsBackfill() {
		return later
	}
	useLater := later.IsBackfill()
	if earlier.Term == later.Term && earlier.TailBytes != later.TailBytes {
		useLater = later.TailBytes > earlier.TailBytes
	}
	if useLater {
		earlier = later
	}
	earlier.Flags |= segment.FlagBackfill
	return earlier
}

// Backfill writes entries that were fetched from a peer and precede the Raft log. Scan and PinInfo return them,
// but they never become part of the Raft log. Backfill blocks while too much is queued; use WaitBackfill to wait
// until everything is durable.
//
// Backfilled entries are final: for Scan, entries of the Raft log with the same indexes do not replace them,
// whether they were appended before or after and whether they are truncated. This matters because a follower must
// keep acknowledged entries until everything that supersedes them is durable, and therefore truncates last.
func (s *Shard) Backfill(entries []Entry) error {
	items, err := s.newRecords(entries, segment.FlagBackfill)
	if err != nil || len(items) == 0 {
		return err
	}
	if err := s.log.writer.submit(items); err != nil {
		release(items)
		return err
	}
	s.backfills.Add(1)
	return s.log.writer.waitFor(items[0].header.Position - backfillAhead)
}

// WaitBackfill blocks until all entries queued so far, including backfilled ones, are durable.
func (s *Shard) WaitBackfill() error { return s.log.writer.waitForAll() }
