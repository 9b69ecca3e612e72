package log

import (
	"fmt"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// EntryInfo describes an entry without its payload.
type EntryInfo struct {
	Index    record.Index
	Term     record.Term
	Kind     uint8  // Raft's log type
	Bytes    uint32 // of the payload
	Position record.Position
}

// Entry is an entry for Append or Backfill.
type Entry struct {
	Index   record.Index
	Term    record.Term
	Kind    uint8 // Raft's log type; the payload of a command (0) is an entry of log/record
	Payload []byte
	// Frame is the frame that holds Payload after a prefix of at least HeaderBytes, which the log
	// overwrites. Payload must keep its original capacity, from which its offset in the frame is
	// computed. Append retains the frame. If Frame is nil, Payload is copied.
	Frame *frame.Frame
}

// Shard is one shard of the log: its Raft log, and the older entries that are still retained.
type Shard struct {
	log          *Log
	number       record.Shard
	applied      atomic.Uint64
	appliedKnown atomic.Bool // SetApplied was called since Open, so applied is exact and not a hint
	keepRecent   atomic.Bool

	backfills, repairs, repairing atomic.Int64 // see Imports

	mu          sync.Mutex  // guards the fields below; locked before writer.mu and tail.mu
	synced      *sync.Cond  // signals changes of durable, truncations, and the log's failure
	window      entryWindow // entries of the Raft log
	durable     record.Index
	truncations uint64 // generation: records queued before a truncation must not advance durable
}

// First returns the first index of the Raft log, or 0 if it is empty.
func (s *Shard) First() record.Index {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.firstIndex()
}

// Last returns the last index of the Raft log, durable or not, or 0 if it is empty.
func (s *Shard) Last() record.Index {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.last()
}

// Durable returns the last durable index.
func (s *Shard) Durable() record.Index {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable
}

// LastUpTo returns the last index that is in segment number or an earlier one, or 0.
func (s *Shard) LastUpTo(number int64) record.Index {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := s.window.firstIndex()
	n := sort.Search(s.window.count, func(k int) bool {
		found, _ := segment.SplitPosition(s.window.at(first + record.Index(k)).position)
		return found > number
	})
	if n == 0 {
		return 0
	}
	return first + record.Index(n) - 1
}

// Info describes an entry of the Raft log. For other entries the error wraps ErrNotFound.
func (s *Shard) Info(i record.Index) (EntryInfo, error) {
	at, err := s.slot(i)
	if err != nil {
		return EntryInfo{}, err
	}
	return EntryInfo{Index: i, Term: at.term, Kind: at.kind, Bytes: at.payloadBytes, Position: at.position}, nil
}

func (s *Shard) slot(i record.Index) (entryMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := s.window.at(i); at != nil {
		return *at, nil
	}
	return entryMeta{}, fmt.Errorf("entry %d of shard %d, whose log has %d to %d: %w", i, s.number, s.window.firstIndex(), s.window.last(), ErrNotFound)
}

// Append queues entries for writing and returns at once; use WaitDurable to wait for the sync. The
// first index must be Last()+1, or any index if the Raft log is empty. A higher index compacts
// everything before it, as after a snapshot. Terms must not decrease. After an error nothing was
// queued.
func (s *Shard) Append(entries []Entry) error {
	if len(entries) == 0 {
		return nil
	}
	items, err := s.newRecords(entries, 0)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOrder(entries); err != nil {
		release(items)
		return err
	}
	first := entries[0].Index
	if last := s.window.last(); last != 0 && first > last+1 {
		if _, err := s.compact(first - 1); err != nil {
			release(items)
			return err
		}
	}
	if s.window.count == 0 && s.durable >= first {
		s.truncations++
		s.durable = first - 1
	}
	for i := range items {
		items[i].generation = s.truncations
	}
	if err := s.log.writer.submit(items); err != nil {
		release(items)
		return err
	}
	for i := range items {
		h := &items[i].header
		s.window.push(h.Index, entryMeta{
			position: h.Position, term: h.Term, payloadBytes: h.PayloadBytes,
			tailBytes: h.TailBytes, tailCRC: h.TailCRC, kind: h.Kind,
		})
	}
	memory := s.log.tail.add(items, record.Position(s.log.writer.durable.Load()))
	s.log.recent.add(items, memory, s.keepRecent.Load())
	return nil
}

// checkOrder checks that the entries continue the Raft log. The caller holds s.mu.
func (s *Shard) checkOrder(entries []Entry) error {
	last := s.window.last()
	if entries[0].Index == 0 || last != 0 && entries[0].Index <= last {
		return fmt.Errorf("append entry %d to shard %d, which ends at %d: %w", entries[0].Index, s.number, last, ErrOutOfOrder)
	}
	term := record.Term(0)
	if last != 0 {
		term = s.window.at(last).term
	}
	for i := range entries {
		e := &entries[i]
		if e.Index != entries[0].Index+record.Index(i) || e.Term < term {
			return fmt.Errorf("append entry %d of term %d to shard %d as number %d after %d, term %d: %w",
				e.Index, e.Term, s.number, i, entries[0].Index, term, ErrOutOfOrder)
		}
		term = e.Term
	}
	return nil
}

// MaxEntryBytes returns the maximum payload of an entry, which must fit in a segment with the largest
// header.
func (l *Log) MaxEntryBytes() int {
	return int(l.config.SegmentBytes - segment.FileHeaderBytes(256) - segment.HeaderBytes)
}

// newRecords converts entries to records with space for the header, and retains their frames.
func (s *Shard) newRecords(entries []Entry, flags uint8) ([]queuedRecord, error) {
	items := make([]queuedRecord, len(entries))
	limit := s.log.MaxEntryBytes()
	for i := range entries {
		e := &entries[i]
		tailBytes := len(e.Payload)
		var err error
		switch {
		case e.Kind >= segment.KindTruncate:
			err = fmt.Errorf("kind %d is not Raft's: %w", e.Kind, ErrOutOfOrder)
		case len(e.Payload) > limit:
			err = fmt.Errorf("payload of %d bytes, limit %d: %w", len(e.Payload), limit, record.ErrTooLarge)
		case e.Kind == segment.KindCommand:
			tailBytes, err = record.FooterSize(e.Payload)
		}
		if err != nil {
			release(items)
			return nil, fmt.Errorf("append entry %d to shard %d: %w", e.Index, s.number, err)
		}
		it := &items[i]
		it.data, it.frame = s.withHeaderPrefix(e)
		it.header = segment.Header{
			Kind: e.Kind, Flags: flags, Shard: s.number, Index: e.Index, Term: e.Term,
			PayloadBytes: uint32(len(e.Payload)), TailBytes: uint32(tailBytes),
			TailCRC: record.Castagnoli(0, e.Payload[len(e.Payload)-tailBytes:]),
		}
		it.shard = s
		if flags&segment.FlagBackfill == 0 {
			it.durable = e.Index
		}
	}
	return items, nil
}

// withHeaderPrefix returns the payload with space for the record header before it. It uses the entry's
// frame if possible and copies the payload otherwise.
func (s *Shard) withHeaderPrefix(e *Entry) ([]byte, *frame.Frame) {
	if f := e.Frame; f != nil && len(e.Payload) > 0 {
		buffer := f.BytesWithPrefix(segment.HeaderBytes)
		at := len(f.Bytes()) - cap(e.Payload)
		end := at + segment.HeaderBytes + len(e.Payload)
		if at >= 0 && end <= len(buffer) && &buffer[at+segment.HeaderBytes] == &e.Payload[0] {
			f.Retain()
			return buffer[at:end:end], f
		}
	}
	f := s.log.config.Pool.GetWithPrefix(segment.HeaderBytes, len(e.Payload))
	data := f.BytesWithPrefix(segment.HeaderBytes)
	copy(data[segment.HeaderBytes:], e.Payload)
	return data, f
}

// WaitDurable blocks until entry i is durable. The error wraps ErrNotFound if the Raft log ends before
// i or is truncated there; otherwise it is the log's failure or ErrClosed.
func (s *Shard) WaitDurable(i record.Index) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.durable < i {
		if err := s.log.failure.err(); err != nil {
			return err
		}
		if i > s.window.last() {
			return fmt.Errorf("wait for entry %d of shard %d, which ends at %d: %w", i, s.number, s.window.last(), ErrNotFound)
		}
		s.synced.Wait()
	}
	return nil
}

// WaitDurableIn is WaitDurable for the entry with the given index and term. Its error also wraps
// ErrNotFound if the entry was replaced. Entries before the Raft log count as durable, since only
// applied entries are compacted.
func (s *Shard) WaitDurableIn(i record.Index, term record.Term) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		if i < s.window.firstIndex() {
			return nil
		}
		at := s.window.at(i)
		switch {
		case at == nil:
			return fmt.Errorf("wait for entry %d of shard %d, which ends at %d: %w", i, s.number, s.window.last(), ErrNotFound)
		case at.term != term:
			return fmt.Errorf("wait for entry %d of shard %d in term %d: its term is %d: %w", i, s.number, term, at.term, ErrNotFound)
		case s.durable >= i:
			return nil
		}
		if err := s.log.failure.err(); err != nil {
			return err
		}
		s.synced.Wait()
	}
}

// setDurable advances durable to i unless the Raft log was truncated in the meantime.
func (s *Shard) setDurable(generation uint64, i record.Index) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if generation == s.truncations && i > s.durable {
		s.durable = i
		s.synced.Broadcast()
	}
}

// Truncate removes the entries from index from on. They remain on disk, superseded by a marker that is
// ordered with later entries.
func (s *Shard) Truncate(from record.Index) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.window.last()
	if last == 0 || from > last {
		return nil
	}
	from = max(from, s.window.firstIndex())
	number, _ := segment.SplitPosition(s.window.at(from).position)
	s.truncations++
	it := s.newMarker(segment.KindTruncate, from, segment.SupersededRange{From: from, Last: last, Segment: number})
	it.durable = from - 1
	if err := s.log.writer.submit(it.asSlice()); err != nil {
		return err
	}
	s.window.truncate(from)
	s.durable = min(s.durable, from-1)
	s.synced.Broadcast()
	return nil
}

// Compact removes the entries up to and including through from the Raft log. They remain on disk, where
// Scan finds them. If this empties the Raft log, Compact waits until the marker is durable, so that the entries
// do not reappear after a crash. Entries beyond the applied index then count as superseded, provided
// that SetApplied was called since Open.
func (s *Shard) Compact(through record.Index) error {
	s.mu.Lock()
	end, err := s.compact(through)
	s.mu.Unlock()
	if err != nil || end == 0 {
		return err
	}
	return s.log.writer.waitFor(end)
}

// compact is Compact with s.mu held. It returns the position to wait for, or 0.
func (s *Shard) compact(through record.Index) (record.Position, error) {
	last := s.window.last()
	if last == 0 || through < s.window.firstIndex() {
		return 0, nil
	}
	var superseded segment.SupersededRange
	applied := record.Index(s.applied.Load())
	if through >= last && s.appliedKnown.Load() && applied < last {
		from := max(applied+1, s.window.firstIndex())
		number, _ := segment.SplitPosition(s.window.at(from).position)
		superseded = segment.SupersededRange{From: from, Last: last, Segment: number}
	}
	it := s.newMarker(segment.KindCompact, through+1, superseded).asSlice()
	if err := s.log.writer.submit(it); err != nil {
		return 0, err
	}
	s.window.dropThrough(through)
	if s.window.count > 0 {
		return 0, nil
	}
	s.truncations++
	s.synced.Broadcast()
	return it[0].header.Position + record.Position(it[0].header.Size()), nil
}

// newMarker returns a marker for this shard. The caller holds s.mu.
func (s *Shard) newMarker(kind uint8, i record.Index, superseded segment.SupersededRange) *queuedRecord {
	data := superseded.Append(make([]byte, segment.HeaderBytes, segment.Align))
	payload := data[segment.HeaderBytes:]
	return &queuedRecord{
		header: segment.Header{
			Kind: kind, Shard: s.number, Index: i,
			PayloadBytes: uint32(len(payload)), TailBytes: uint32(len(payload)), TailCRC: record.Castagnoli(0, payload),
		},
		data: data, superseded: superseded, shard: s, generation: s.truncations,
	}
}

func (q *queuedRecord) asSlice() []queuedRecord { return []queuedRecord{*q} }

// SetApplied reports the applied index, which is stored in the headers of later records, and releases
// entry footers that were cached for the state machine. It never decreases.
func (s *Shard) SetApplied(i record.Index) {
	s.appliedKnown.Store(true)
	for {
		old := s.applied.Load()
		if uint64(i) <= old {
			return
		}
		if s.applied.CompareAndSwap(old, uint64(i)) {
			break
		}
	}
	s.log.tail.applied(s.number, i)
}

// Applied returns the highest index that is known to be applied: the one from SetApplied or, after Open, from the records on disk.
func (s *Shard) Applied() record.Index { return record.Index(s.applied.Load()) }
