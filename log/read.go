package log

import (
	"errors"
	"fmt"
	"io"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// Pin returns the payload of an entry of the Raft log, from memory or from disk, after checking it. The caller
// releases f. The error wraps ErrNotFound if there is no such entry with this term; invalid data is a
// *CorruptError.
func (s *Shard) Pin(i record.Index, term record.Term) (payload []byte, f *frame.Frame, err error) {
	at, err := s.findTerm(i, term)
	if err != nil {
		return nil, nil, err
	}
	return s.PinInfo(EntryInfo{Index: i, Term: at.term, Kind: at.kind, Bytes: at.payloadBytes, Position: at.position})
}

func (s *Shard) findTerm(i record.Index, term record.Term) (entryMeta, error) {
	at, err := s.slot(i)
	if err == nil && at.term != term {
		err = fmt.Errorf("entry %d of shard %d has term %d, not %d: %w", i, s.number, at.term, term, ErrNotFound)
	}
	return at, err
}

// PinInfo is Pin for an entry returned by Scan or Info. It need not be in the Raft log.
func (s *Shard) PinInfo(info EntryInfo) (payload []byte, f *frame.Frame, err error) {
	payload, f, err = s.pinStored(info)
	if err != nil {
		return s.log.repairer.readRepaired(s, info, err)
	}
	return payload, f, nil
}

// PinWithoutRepair is PinInfo for requests from other nodes: it does not wait for a repair, since the requesting
// node can try another one.
func (s *Shard) PinWithoutRepair(info EntryInfo) (payload []byte, f *frame.Frame, err error) {
	payload, f, err = s.pinStored(info)
	if err != nil {
		s.log.repairer.repairAsync(s, info, err)
	}
	return payload, f, err
}

func (s *Shard) pinStored(info EntryInfo) (payload []byte, f *frame.Frame, err error) {
	if payload, f, ok := s.log.tail.get(info.Position); ok {
		return payload, f, nil
	}
	f = s.log.config.Pool.Get(int(min(info.Bytes, segment.MaxBytes)))
	buffer := f.BytesWithPrefix(segment.HeaderBytes)
	_, offset := segment.SplitPosition(info.Position)
	err = s.log.readChecked(info.Position, func(h *reader) error {
		n, err := readAt(h.Source, buffer, offset)
		if err != nil {
			return err
		}
		var header segment.Header
		if header, payload, err = h.CheckRecord(buffer[:n], info.Position); err != nil {
			return err
		}
		return s.checkIdentity(h, &header, info.Index, info.Term)
	})
	if err != nil {
		f.Release()
		return nil, nil, fmt.Errorf("read entry %d of shard %d: %w", info.Index, s.number, err)
	}
	return payload, f, nil
}

// checkIdentity checks that a record is the requested entry.
func (s *Shard) checkIdentity(h *reader, header *segment.Header, i record.Index, term record.Term) error {
	if header.Shard == s.number && header.Index == i && (term == 0 || header.Term == term) {
		return nil
	}
	_, offset := segment.SplitPosition(header.Position)
	return &CorruptError{
		File: h.Path, Offset: offset,
		Expected: fmt.Sprintf("entry %d of shard %d, term %d", i, s.number, term),
		Actual:   fmt.Sprintf("entry %d of shard %d, term %d", header.Index, header.Shard, header.Term),
	}
}

// PinTail returns only the tail of an entry: a command's footer, or the whole payload of other kinds. It comes
// from memory if the entry is not applied yet and its tail fits in the cache; otherwise it is read from disk and
// checked.
func (s *Shard) PinTail(i record.Index, term record.Term) (tail []byte, f *frame.Frame, err error) {
	at, err := s.findTerm(i, term)
	if err != nil {
		return nil, nil, err
	}
	if payload, f, ok := s.log.tail.get(at.position); ok {
		return payload[len(payload)-int(at.tailBytes):], f, nil
	}
	f = s.log.config.Pool.Get(int(at.tailBytes))
	if retained, ok := s.log.tail.getTail(at.position); ok {
		copy(f.Bytes(), retained)
		return f.Bytes(), f, nil
	}
	header := segment.Header{Position: at.position, PayloadBytes: at.payloadBytes, TailBytes: at.tailBytes, TailCRC: at.tailCRC}
	err = s.log.readChecked(at.position, func(h *reader) (err error) {
		tail, err = h.ReadTail(&header, f.Bytes())
		return err
	})
	if err == nil {
		return tail, f, nil
	}
	f.Release()
	err = fmt.Errorf("read the tail of entry %d of shard %d: %w", i, s.number, err)
	payload, f, err := s.log.repairer.readRepaired(s, EntryInfo{Index: i, Term: term, Position: at.position}, err)
	if err != nil {
		return nil, nil, err
	}
	return payload[len(payload)-int(at.tailBytes):], f, nil
}

// ReadTail returns the footer of entry i, a command at position pos, which need not be in the Raft log. The
// caller releases f.
func (s *Shard) ReadTail(i record.Index, pos record.Position) (tail []byte, f *frame.Frame, err error) {
	if payload, f, ok := s.cached(pos); ok {
		n, err := record.FooterSize(payload)
		if err != nil {
			f.Release()
			return nil, nil, fmt.Errorf("tail of entry %d of shard %d: %w", i, s.number, err)
		}
		return payload[len(payload)-n:], f, nil
	}
	err = s.log.readChecked(pos, func(h *reader) (err error) {
		_, tail, f, err = s.readFooter(h, i, pos)
		return err
	})
	if err != nil {
		return nil, nil, fmt.Errorf("read the tail of entry %d of shard %d: %w", i, s.number, err)
	}
	return tail, f, nil
}

// Read returns bytes bytes from start of the payload of entry i at position pos. They must be complete batches.
// Data from disk is checked against the batches' checksums and rows. The caller releases f. If the segment was
// removed, the error wraps ErrNotFound; invalid data is a *CorruptError.
func (s *Shard) Read(i record.Index, pos record.Position, start, bytes uint32) (b []byte, f *frame.Frame, err error) {
	b, f, err = s.readStored(i, pos, start, bytes)
	if err != nil {
		return s.readRepaired(i, pos, start, bytes, err)
	}
	return b, f, nil
}

// ReadWithoutRepair is Read for requests from other nodes: it does not wait for a repair, since the requesting
// node can try another one.
func (s *Shard) ReadWithoutRepair(i record.Index, pos record.Position, start, bytes uint32) (b []byte, f *frame.Frame, err error) {
	b, f, err = s.readStored(i, pos, start, bytes)
	if err != nil {
		s.log.repairer.repairAsync(s, EntryInfo{Index: i, Position: pos}, err)
	}
	return b, f, err
}

func (s *Shard) readStored(i record.Index, pos record.Position, start, bytes uint32) (b []byte, f *frame.Frame, err error) {
	if payload, f, ok := s.cached(pos); ok {
		return slicePayload(payload, f, i, start, bytes)
	}
	err = s.log.readChecked(pos, func(h *reader) (err error) {
		b, f, err = s.readRun(h, i, pos, start, bytes)
		return err
	})
	if err != nil {
		return nil, nil, fmt.Errorf("read %d bytes at %d of entry %d of shard %d: %w", bytes, start, i, s.number, err)
	}
	return b, f, nil
}

// readRepaired is called after a read failed with cause. If the data is damaged, it returns a copy from another
// node.
func (s *Shard) readRepaired(i record.Index, pos record.Position, start, bytes uint32, cause error) ([]byte, *frame.Frame, error) {
	payload, payloadFrame, err := s.log.repairer.readRepaired(s, EntryInfo{Index: i, Position: pos}, cause)
	if err != nil {
		return nil, nil, err
	}
	b, payloadFrame, err := slicePayload(payload, payloadFrame, i, start, bytes)
	if err != nil {
		return nil, nil, err
	}
	defer payloadFrame.Release()
	if isPurged(b) {
		return nil, nil, errPurged
	}
	f := s.log.config.Pool.Get(int(bytes)) // copied, since readers account for the memory of the run and not of the whole entry
	copy(f.Bytes(), b)
	return f.Bytes(), f, nil
}

// ReadSequential is Read for consumers, which continue with the entries that follow. Data that is not in memory
// is read ahead, many entries at a time, and cached for other readers (Config.ReadBytes).
func (s *Shard) ReadSequential(i record.Index, pos record.Position, start, bytes uint32) (b []byte, f *frame.Frame, err error) {
	if payload, f, ok := s.cached(pos); ok {
		return slicePayload(payload, f, i, start, bytes)
	}
	if b, f := s.log.readAhead.get(s.number, &index.Run{Index: i, Position: pos, Start: start, Bytes: bytes}, true); f != nil {
		return b, f, nil
	}
	return s.Read(i, pos, start, bytes)
}

// cached returns a command's payload from memory and its frame, which the caller releases, or false.
func (s *Shard) cached(pos record.Position) ([]byte, *frame.Frame, bool) {
	if payload, f, ok := s.log.tail.get(pos); ok {
		return payload, f, true
	}
	return s.log.recent.get(s.number, pos)
}

// uncache drops a segment's entries from the recent cache and from the extents.
func (l *Log) uncache(number int64) {
	l.readAhead.removeSegment(number)
	l.recent.removeSegment(number)
	l.wideReads.removeSegment(number)
}

// slicePayload returns a part of a payload in memory. After an error it has released the frame.
func slicePayload(payload []byte, f *frame.Frame, i record.Index, start, bytes uint32) ([]byte, *frame.Frame, error) {
	if uint64(start)+uint64(bytes) > uint64(len(payload)) {
		f.Release()
		return nil, nil, fmt.Errorf("read %d bytes at %d of entry %d, which has %d: %w", bytes, start, i, len(payload), ErrNotFound)
	}
	return payload[start : start+bytes : start+bytes], f, nil
}

// readFooter reads an entry's header and tail from disk. The caller releases f.
func (s *Shard) readFooter(h *reader, i record.Index, pos record.Position) (header segment.Header, tail []byte, f *frame.Frame, err error) {
	_, offset := segment.SplitPosition(pos)
	if header, err = h.ReadHeader(offset); err == nil {
		err = s.checkIdentity(h, &header, i, 0)
	}
	if err != nil {
		return header, nil, nil, err
	}
	f = s.log.config.Pool.Get(int(header.TailBytes))
	if tail, err = h.ReadTail(&header, f.Bytes()); err != nil {
		f.Release()
		return header, nil, nil, err
	}
	return header, tail, f, nil
}

// readRun reads a part of an entry from disk. It reads the header and the footer first, to check the batches
// against them.
func (s *Shard) readRun(h *reader, i record.Index, pos record.Position, start, bytes uint32) ([]byte, *frame.Frame, error) {
	header, tail, tailFrame, err := s.readFooter(h, i, pos)
	if err != nil {
		return nil, nil, err
	}
	defer tailFrame.Release()
	body := header.PayloadBytes - header.TailBytes
	if header.Kind != segment.KindCommand || uint64(start)+uint64(bytes) > uint64(body) {
		return nil, nil, fmt.Errorf("entry of kind %d with %d bytes of batches: %w", header.Kind, body, ErrNotFound)
	}
	_, offset := segment.SplitPosition(pos)
	f := s.log.config.Pool.Get(int(bytes))
	n, err := readAt(h.Source, f.Bytes(), offset+segment.HeaderBytes+int64(start))
	if err == nil {
		if err = checkRun(f.Bytes()[:n], tail, start, bytes); err != nil && !errors.Is(err, errPurged) {
			err = &CorruptError{File: h.Path, Offset: offset, Expected: "batches that match the entry's rows", Actual: err.Error()}
		}
	}
	if err != nil {
		f.Release()
		return nil, nil, err
	}
	return f.Bytes(), f, nil
}

// checkRun checks that b consists of exactly the batches that the footer lists in [start, start+bytes).
func checkRun(b, tail []byte, start, bytes uint32) error {
	if len(b) != int(bytes) {
		return fmt.Errorf("%d bytes of %d", len(b), bytes)
	}
	entry, err := record.ParseFooter(tail)
	if err != nil {
		return err
	}
	covered := uint32(0)
	for i := range entry.BatchCount() {
		row := entry.Batch(i)
		if row.Position < start || row.Position-start >= bytes {
			continue
		}
		if uint64(row.Position-start)+uint64(row.Bytes) > uint64(bytes) {
			return fmt.Errorf("a part of batch %d", i)
		}
		batch := record.Batch(b[row.Position-start:][:row.Bytes])
		if err := record.CheckBatch(batch); err != nil {
			return fmt.Errorf("batch %d: %w", i, err)
		}
		if batch.BaseOffset() != row.BaseOffset || batch.LeaderEpoch() != entry.Term.Epoch() || batch.LastOffsetDelta() != row.LastOffsetDelta {
			return fmt.Errorf("batch %d at offset %d epoch %d, want %d and %d", i,
				batch.BaseOffset(), batch.LeaderEpoch(), row.BaseOffset, entry.Term.Epoch())
		}
		covered += row.Bytes
	}
	if covered == 0 && isPurged(b) {
		return errPurged
	}
	if covered != bytes {
		return fmt.Errorf("%d bytes of batches in %d", covered, bytes)
	}
	return nil
}

// reader returns the segment file that contains a position. The caller releases it.
func (l *Log) reader(pos record.Position) (*reader, error) {
	if err := l.failure.err(); err != nil && errors.Is(err, ErrClosed) {
		return nil, err
	}
	l.stats.reads.Add(1)
	number, _ := segment.SplitPosition(pos)
	return l.readers.acquire(number)
}

// readAt reads up to len(b) bytes at offset, fewer at the end of the file.
func readAt(source io.ReaderAt, b []byte, offset int64) (int, error) {
	n, err := source.ReadAt(b, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}
