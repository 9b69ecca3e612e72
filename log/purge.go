package log

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// A Purge is a plan to remove some of a shard's batches from one segment, together with whatever a
// torn write has left there. All other records keep their positions. See "Purging" in DESIGN.md.
type Purge struct {
	shard   *Shard
	segment int64
	edits   []purgeEdit // in the order of positions
	torn    bool        // the file has bytes that belong to no record
	damage  error       // of the first record that could not be searched
}

// A purgeEdit gives an entry a shorter footer. The batches that it no longer lists become zeros.
type purgeEdit struct {
	header segment.Header // before the edit
	footer []byte
}

// A PurgeFilter returns an entry's footer without the rows of the batches to remove, or nil to
// leave the entry as it is.
type PurgeFilter func(EntryInfo, record.Footer) ([]byte, error)

// PlanPurge passes all commands of the shard in a segment to filter, also superseded ones. It
// returns nil if there is nothing to remove.
// If records are damaged, it returns both an error and the plan for the others.
func (s *Shard) PlanPurge(number int64, filter PurgeFilter) (*Purge, error) {
	if err := s.log.writer.waitForAll(); err != nil {
		return nil, err
	}
	p := &Purge{shard: s, segment: number}
	switch err := p.plan(filter); {
	case s.log.isRemoved(number, err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("search segment %d: %w", number, err)
	case len(p.edits) == 0 && !p.torn:
		return nil, p.damage
	}
	return p, p.damage
}

func (p *Purge) plan(filter PurgeFilter) error {
	l := p.shard.log
	info, err := l.segmentInfo(p.segment)
	if err != nil {
		return err
	}
	r, err := l.readers.acquire(p.segment)
	if err != nil {
		return err
	}
	defer l.readers.release(r)
	if info.Unreadable && !info.CreatedAt.IsZero() {
		return fmt.Errorf("%s may hold acknowledged records, but its end is unknown: replace this node's data: %w", r.Path, ErrNeeded)
	}
	if info.Sealed {
		stat, err := r.file.Stat()
		if err != nil {
			return err
		}
		_, end := segment.SplitPosition(info.End)
		if p.torn, _, err = segment.FindDurabilityProof(r.File, end, stat.Size(), 0); err != nil {
			return err
		}
	}
	if low, _ := p.shard.IndexesIn(p.segment); low == 0 {
		return nil
	}
	return p.filterEntries(r, filter)
}

func (p *Purge) filterEntries(r *reader, filter PurgeFilter) error {
	start, end, _ := p.shard.log.writer.durableRange(p.segment)
	_, from := segment.SplitPosition(start)
	_, to := segment.SplitPosition(end)
	var tail []byte
	for c := segment.NewCursor(r.File, from, to); ; {
		h, err := c.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if IsDamage(err) {
			p.damage = cmp.Or(p.damage, err)
			if from, err = nextHeader(r.File, c.Offset(), to); err == nil {
				c = segment.NewCursor(r.File, from, to)
				continue
			}
		}
		if err != nil {
			return err
		}
		if h.Kind != segment.KindCommand || h.Shard != p.shard.number {
			continue
		}
		var kept []byte
		if h.TailBytes == h.PayloadBytes { // Damage in an entry without batches must not hold up an erasure.
			if tail, err = r.ReadTail(&h, tail); err == nil {
				kept, err = filterTail(&h, tail, filter)
			}
			if IsDamage(err) {
				continue
			}
		} else if tail, err = p.shard.tailOf(r, &h, tail); isDiscardedEverywhere(err) {
			// Its content is unknown and unreadable. Term 0 makes it an entry that replicas skip.
			kept, err = record.AppendFooter(nil, nil, nil, 0), nil
		} else if err == nil {
			kept, err = filterTail(&h, tail, filter)
		}
		if IsDamage(err) {
			p.damage = cmp.Or(p.damage, err)
		} else if err != nil {
			return fmt.Errorf("entry %d of shard %d: %w", h.Index, h.Shard, err)
		}
		if kept != nil {
			p.edits = append(p.edits, purgeEdit{h, kept})
		}
	}
}

func filterTail(h *segment.Header, tail []byte, filter PurgeFilter) ([]byte, error) {
	if h.CheckTail(tail) != nil { // It is another node's footer, which may not list all that is here.
		return nil, errReplaced
	}
	footer, err := record.ParseFooter(tail)
	if err != nil {
		return nil, err
	}
	return filter(infoOf(h), footer)
}

// LastInRaftLog returns the newest entry that the purge changes and that is part of the Raft log,
// or 0. The caller must compact the Raft log that far, since followers need such entries whole.
func (p *Purge) LastInRaftLog() record.Index {
	for _, edit := range slices.Backward(p.edits) {
		if at, err := p.shard.slot(edit.header.Index); err == nil && at.position == edit.header.Position {
			return edit.header.Index
		}
	}
	return 0
}

// Run seals the segment if it is active, and durably replaces its file. Reads of the removed
// batches fail with ErrNotFound from then on. The error wraps ErrNeeded unless LastInRaftLog is 0.
// The plans of other shards for the same segment share the copy.
func (p *Purge) Run(others ...*Purge) error {
	var edits []purgeEdit
	for _, plan := range append([]*Purge{p}, others...) {
		if i := plan.LastInRaftLog(); i != 0 {
			return fmt.Errorf("a follower may still ask for entry %d of shard %d: %w", i, plan.shard.number, ErrNeeded)
		}
		edits = append(edits, plan.edits...)
	}
	slices.SortFunc(edits, func(a, b purgeEdit) int { return cmp.Compare(a.header.Position, b.header.Position) })
	l := p.shard.log
	err := p.shard.seal(p.segment)
	if err == nil {
		err = l.replaceSegment(p.segment, edits)
	}
	if err != nil && !l.isRemoved(p.segment, err) {
		return fmt.Errorf("purge segment %d: %w", p.segment, err)
	}
	return nil
}

// seal makes the log continue after a segment, and waits until all that is queued is durable.
func (s *Shard) seal(number int64) error {
	w := s.log.writer
	if s.log.Active() <= number {
		if err := s.log.CheckSpace(); err != nil { // The writer would wait for the next segment.
			return err
		}
		s.mu.Lock()
		w.mu.Lock()
		w.mustRoll = w.mustRoll || w.number == number
		w.mu.Unlock()
		// A segment begins with a record. This marker changes nothing.
		err := w.submit(s.newMarker(segment.KindCompact, max(1, s.window.firstIndex()), segment.SupersededRange{}).asSlice())
		s.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return w.waitForAll()
}

func (l *Log) segmentInfo(number int64) (SegmentInfo, error) {
	w := l.writer
	w.mu.Lock()
	defer w.mu.Unlock()
	i, found := slices.BinarySearchFunc(w.segments, number, func(p *segmentState, number int64) int { return int(p.number - number) })
	if !found {
		return SegmentInfo{}, fmt.Errorf("segment %d: %w", number, ErrNotFound)
	}
	return w.describe(w.segments[i]), nil
}

// FinishPurging durably stores a number by which the caller recognizes its completed purges after a
// restart. It first waits for a removal under way, whose segment is no longer listed but may still
// be on disk. It fails while the directory holds records that a purge cannot reach.
func (s *Shard) FinishPurging(mark uint64) error {
	l := s.log
	l.removeLock <- struct{}{}
	defer func() { <-l.removeLock }()
	fs, dir := l.config.FS, l.config.Dir
	names, err := fs.List(dir)
	if err != nil {
		return fmt.Errorf("list directory %s: %w", dir, err)
	}
	for _, name := range names {
		if name == CutName {
			return fmt.Errorf("%s holds what a recovery cut off the log: delete it", fs.PathJoin(dir, name))
		}
		if err := l.removeLeftover(name); err != nil {
			return err
		}
	}
	if err := l.syncDir(); err != nil {
		return err
	}
	return l.failOnSyncError(l.removed.stable.SetUint64(s.purgeKey(), mark))
}

// PurgeMark returns the last argument of FinishPurging, or 0.
func (s *Shard) PurgeMark() (uint64, error) { return s.log.removed.stable.GetUint64(s.purgeKey()) }

// purgeKey differs from the key of 0.7.0, whose purges left most deleted topics in the log. A node
// therefore repeats its last purge once after the upgrade.
func (s *Shard) purgeKey() []byte { return fmt.Appendf(nil, "purged-all-%d", s.number) }

// Imports counts how often a shard's old entries were copied from other nodes since Open. Such a
// copy may bring purged batches back.
type Imports struct {
	Backfills int64 // which are appended to the log
	Repairs   int64 // which overwrite a record in any segment
	Repairing bool  // a repair is under way
}

// Imports returns the shard's counts.
func (s *Shard) Imports() Imports {
	repairing := s.repairing.Load() > 0 // first, because a repair is counted before it ends
	return Imports{Backfills: s.backfills.Load(), Repairs: s.repairs.Load(), Repairing: repairing}
}

var errPurged = fmt.Errorf("the batches were purged: %w", ErrNotFound)

// isPurged reports whether zeros have taken the place of batches, in an entry that has passed its
// checks.
func isPurged(batches []byte) bool {
	return len(batches) >= record.BatchHeaderBytes && record.Batch(batches).Magic() == 0
}
