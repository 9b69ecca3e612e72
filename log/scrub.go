package log

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// checkBytes is the read size for checking a segment.
const checkBytes = 1 << 20

// CheckSegment reads the durable part of a segment from disk, with direct I/O if possible, checks it and repairs
// damaged records; Stats reports what could not be repaired. pace is called with the number of bytes before each
// read, and can end the check by returning an error. If the segment was removed, the error wraps ErrNotFound.
func (l *Log) CheckSegment(ctx context.Context, number int64, pace func(bytes int) error) error {
	return l.checkSegment(ctx, number, pace, nil)
}

// FindDamage is like CheckSegment, but changes nothing. It returns the positions of the damaged records.
func (l *Log) FindDamage(ctx context.Context, number int64, pace func(bytes int) error) (found []record.Position, err error) {
	err = l.checkSegment(ctx, number, pace, func(pos record.Position) { found = append(found, pos) })
	return slices.Compact(found), err
}

// Describe returns the file and the byte of a position, for messages.
func (l *Log) Describe(pos record.Position) string {
	number, offset := segment.SplitPosition(pos)
	return fmt.Sprintf("%s at byte %d", l.config.FS.PathJoin(l.config.Dir, segment.Name(number)), offset)
}

func (l *Log) checkSegment(ctx context.Context, number int64, pace func(bytes int) error, onDamage func(record.Position)) error {
	start, end, ok := l.writer.durableRange(number)
	if !ok {
		return fmt.Errorf("check segment %d: %w", number, ErrNotFound)
	}
	path := l.config.FS.PathJoin(l.config.Dir, segment.Name(number))
	source := &pacedReader{log: l, path: path, pace: pace, buffer: newAlignedBuffer(checkBytes)}
	c := checker{log: l, file: l.readers.describe(source, path, number), source: source, onDamage: onDamage}
	if onDamage != nil {
		c.file.OnRepair = func(offset int64) { onDamage(segment.PositionAt(number, offset)) }
	}
	if _, err := c.file.ReadSegmentHeader(segment.SegmentHeaderBlock); err != nil {
		if !IsDamage(err) {
			return l.notFoundIfRemoved(number, err)
		}
		c.reportUnrepaired(segment.PositionAt(number, 0), err)
	}
	_, from := segment.SplitPosition(start)
	_, to := segment.SplitPosition(end)
	var err error
	for from < to && err == nil {
		from, err = c.records(ctx, from, to)
	}
	if err != nil && source.err != nil {
		err = source.err
	}
	return l.notFoundIfRemoved(number, err)
}

func (l *Log) notFoundIfRemoved(number int64, err error) error {
	if err != nil && !l.hasSegment(number) {
		return fmt.Errorf("check segment %d: %w", number, ErrNotFound)
	}
	return err
}

// durableRange returns the range of a segment's durable records.
func (w *writer) durableRange(number int64) (start, end record.Position, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	durable := record.Position(w.durable.Load())
	for _, p := range w.segments {
		if p.number != number || p.unreadable || p.start >= durable {
			continue
		}
		if end = p.end; end == 0 || end > durable {
			end = durable
		}
		return p.start, end, true
	}
	return 0, 0, false
}

// A checker checks one segment.
type checker struct {
	log          *Log
	file         segment.File
	source       *pacedReader
	payload      []byte
	replacements int64 // Log.replacements before the buffered data was read
	// onDamage, if set, takes the place of repairs and of their log messages.
	onDamage func(record.Position)
}

func (c *checker) reportUnrepaired(pos record.Position, cause error) {
	if c.onDamage != nil {
		c.onDamage(pos)
		return
	}
	c.log.repairer.countDamage(pos, cause)
	c.log.config.Logger.Error("cannot repair damaged bytes yet, retrying", "cause", cause)
}

// records checks the records in [from, to) up to the first invalid header. It repairs that record and returns the
// offset at which to continue.
func (c *checker) records(ctx context.Context, from, to int64) (int64, error) {
	for cursor := segment.NewCursor(c.file, from, to); ; {
		from = cursor.Offset()
		h, err := cursor.Next()
		switch {
		case errors.Is(err, io.EOF):
			return to, nil
		case ctx.Err() != nil:
			return from, ctx.Err()
		case err == nil:
			if c.payload, err = c.file.ReadPayload(&h, c.payload); err == nil {
				continue
			}
			if !IsDamage(err) {
				return from, err
			}
			if now := c.log.replacements.Load(); now != c.replacements {
				// Header and payload may have come from the files before and after a purge.
				c.replacements, c.source.data = now, nil
				return from, nil
			}
			c.repair(h.Shard, infoOf(&h), err)
		case IsDamage(err):
			return c.repairUnreadable(from, to, err)
		default:
			return from, err
		}
	}
}

// repair repairs a record that is still needed.
func (c *checker) repair(shard record.Shard, info EntryInfo, cause error) {
	if c.onDamage != nil {
		c.onDamage(info.Position)
		return
	}
	err := c.log.repairer.repair(c.log.Shard(shard), info, cause)
	switch {
	case errors.Is(err, ErrNotFound):
		c.log.repairer.clearDamage(info.Position)
	case err != nil:
		c.reportUnrepaired(info.Position, err)
	}
}

// repairUnreadable repairs the record at an offset with an unreadable header, if a Raft log contains an entry at
// this position. It returns the offset of the next valid header.
func (c *checker) repairUnreadable(from, to int64, cause error) (int64, error) {
	pos := segment.PositionAt(c.file.Number, from)
	if shard, info, ok := c.log.entryAt(pos); ok {
		c.repair(shard, info, cause)
	} else {
		c.reportUnrepaired(pos, cause)
	}
	return nextHeader(c.file, from, to)
}

// nextHeader returns the offset of the first valid record header after an offset, or to.
func nextHeader(strict segment.File, from, to int64) (int64, error) {
	strict.OnRepair = nil
	for from += segment.Align; from < to; from += segment.Align {
		_, err := strict.ReadHeader(from)
		if err == nil || !IsDamage(err) {
			return from, ignoreDamage(err)
		}
	}
	return to, nil
}

func ignoreDamage(err error) error {
	if err == nil || IsDamage(err) {
		return nil
	}
	return err
}

// entryAt returns the entry at a position, if it is part of a Raft log.
func (l *Log) entryAt(pos record.Position) (record.Shard, EntryInfo, bool) {
	l.mu.Lock()
	shards := make([]*Shard, 0, len(l.shards))
	for _, s := range l.shards {
		shards = append(shards, s)
	}
	l.mu.Unlock()
	for _, s := range shards {
		number, _ := segment.SplitPosition(pos)
		last := s.LastUpTo(number)
		for i := last; i != 0 && i >= s.First(); i-- {
			info, err := s.Info(i)
			if err != nil || info.Position < pos {
				break
			}
			if info.Position == pos {
				return s.number, info, true
			}
		}
	}
	return 0, EntryInfo{}, false
}

// A pacedReader reads a segment sequentially in large blocks.
type pacedReader struct {
	log    *Log
	path   string
	pace   func(bytes int) error // nil unless the reads are those of a check
	buffer []byte
	data   []byte // part of buffer
	at     int64  // offset of data in the file
	err    error  // returned by pace
}

// ReadAt implements io.ReaderAt.
func (r *pacedReader) ReadAt(b []byte, offset int64) (int, error) {
	n := 0
	for n < len(b) {
		from := offset + int64(n)
		if from < r.at || from >= r.at+int64(len(r.data)) {
			if err := r.fill(from &^ (segment.Align - 1)); err != nil {
				return n, err
			}
			if from >= r.at+int64(len(r.data)) {
				return n, io.EOF
			}
		}
		n += copy(b[n:], r.data[from-r.at:])
	}
	return n, nil
}

func (r *pacedReader) fill(at int64) error {
	r.data = nil
	if r.err == nil && r.pace != nil {
		r.err = r.pace(len(r.buffer))
	}
	if r.err != nil {
		return r.err
	}
	n, err := r.log.readDirect(r.path, r.buffer, at)
	if r.pace != nil {
		r.log.stats.checked.Add(int64(n))
	}
	r.data, r.at = r.buffer[:n], at
	if n > 0 {
		err = nil // a following read returns the error again
	}
	return err
}
