package log

import (
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// SegmentInfo describes a segment file.
type SegmentInfo struct {
	Number     int64
	Start      record.Position // of the first record
	End        record.Position // after the last one; Start if there is no valid data
	Bytes      int64           // from Start to End
	Sealed     bool            // no more data will be written to it
	Unreadable bool            // recovery skipped it because it is unreadable; it is never removed
	CreatedAt  time.Time       // zero if there is no valid data
}

// Segments lists the segments, oldest first. The last one may not be on disk yet.
func (l *Log) Segments() []SegmentInfo {
	w := l.writer
	w.mu.Lock()
	defer w.mu.Unlock()
	infos := make([]SegmentInfo, len(w.segments))
	for i, p := range w.segments {
		infos[i] = w.describe(p)
	}
	return infos
}

// describe describes a segment. The caller holds w.mu.
func (w *writer) describe(p *segmentState) SegmentInfo {
	info := SegmentInfo{Number: p.number, Start: p.start, End: p.end, Sealed: p.end != 0, Unreadable: p.unreadable, CreatedAt: p.created}
	if p.end == 0 {
		info.End = w.end
	}
	info.Bytes = int64(info.End - p.start)
	return info
}

// Active returns the number of the active segment, or the number before the first segment.
func (l *Log) Active() int64 {
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	return l.writer.number
}

// Remove deletes a segment that retention no longer needs. The removal is recorded durably first. The error wraps
// ErrNotFound if there is no such segment, and ErrNeeded if it is active or unreadable, holds entries of a Raft
// log, or holds the marker that supersedes entries of an older segment. A failed sync ends the log.
func (l *Log) Remove(number int64) error {
	l.removeLock <- struct{}{}
	defer func() { <-l.removeLock }()
	// After a crash, the markers that made this segment obsolete must still be there.
	if err := l.writer.waitForAll(); err != nil {
		return fmt.Errorf("remove segment %d: %w", number, err)
	}
	if err := l.writer.removable(number); err != nil {
		return fmt.Errorf("remove segment %d: %w", number, err)
	}
	header, err := l.readSegmentHeader(number)
	if err != nil {
		return fmt.Errorf("remove segment %d: %w", number, err)
	}
	if err := l.removed.add(number, header); err != nil {
		return l.failOnSyncError(fmt.Errorf("remove segment %d: %w", number, err))
	}
	l.writer.removePart(number)
	l.uncache(number)
	l.repairer.removeSegment(number)
	unread := l.readers.beginRemoval(number)
	defer l.readers.endRemoval()
	fs, dir := l.config.FS, l.config.Dir
	path := fs.PathJoin(dir, segment.Name(number))
	file, _ := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified) // on error, the space is freed at once by Remove
	if file != nil {
		defer func() { _ = file.Close() }() // only read errors are possible, and the data is obsolete
	}
	if err := fs.Remove(path); err != nil {
		return fmt.Errorf("remove segment %d: %w", number, err)
	}
	l.stats.removed.Add(1)
	if err := l.syncDir(); err != nil {
		return err
	}
	if unread && file != nil && !l.isDiskLow() {
		l.shrinkSlowly(file)
	}
	return nil
}

const (
	// shrinkStepBytes and shrinkInterval limit how fast the space of a removed segment is freed, to 500 MB/s.
	shrinkStepBytes = 1 << 20
	shrinkInterval  = 2 * time.Millisecond
	// Until shrinkQuietTime after a write, the steps are smaller, and each is followed by a pause of gentleShrinkFactor times
	// its duration, up to maxShrinkPause.
	shrinkQuietTime    = 100 * time.Millisecond
	gentleShrinkBytes  = 256 << 10
	gentleShrinkFactor = 8
	maxShrinkPause     = 10 * time.Millisecond
	// minFreeDivisor: if less than this fraction of the disk is free, space is freed at once, since the node may
	// write faster than it is freed.
	minFreeDivisor = 10
)

// isDiskLow reports whether the disk is nearly full.
func (l *Log) isDiskLow() bool {
	usage, err := l.config.FS.GetDiskUsage(l.config.Dir)
	return err == nil && usage.AvailBytes < usage.TotalBytes/minFreeDivisor
}

// shrinkSlowly frees the space of an unlinked file in small steps. On a file system mounted with the option
// discard, freeing it at once delays concurrent syncs by 10 to 16 ms. Producers go first, as long as space is freed
// twice as fast as they take it.
func (l *Log) shrinkSlowly(file vfs.File) {
	vectors, ok := l.config.FS.(VectorFS)
	info, err := file.Stat()
	if !ok || err != nil {
		return // closing the file frees the space at once
	}
	vector := vectors.Vector(file)
	timer := time.NewTimer(shrinkInterval)
	defer timer.Stop()
	before := l.stats.bytes.Load()
	written, quietAt := int64(0), time.Time{}
	for size := info.Size(); size > 0 && l.failure.err() == nil; {
		start := time.Now()
		if now := l.stats.bytes.Load() - before; now != written {
			written, quietAt = now, start.Add(shrinkQuietTime)
		}
		step := int64(shrinkStepBytes)
		gentle := start.Before(quietAt) && info.Size()-size >= 2*written
		if gentle {
			step = gentleShrinkBytes
		}
		if size = max(0, size-step); vector.Shrink(size) != nil {
			return
		}
		elapsed := time.Since(start)
		pause := shrinkInterval - elapsed
		if gentle {
			pause = max(pause, min(gentleShrinkFactor*elapsed, maxShrinkPause))
		}
		timer.Reset(pause)
		<-timer.C
	}
}

// failOnSyncError ends the log if err is a failed sync. It returns err.
func (l *Log) failOnSyncError(err error) error {
	if errors.Is(err, fsync.ErrSync) {
		l.fail(err)
	}
	return err
}

// readSegmentHeader returns a segment's header, or nil if it is not valid.
func (l *Log) readSegmentHeader(number int64) ([]byte, error) {
	h, err := l.readers.acquire(number)
	if err != nil {
		return nil, err
	}
	defer l.readers.release(h)
	header, err := h.ReadSegmentHeader(segment.SegmentHeaderBlock)
	var corrupt *CorruptError
	switch {
	case errors.As(err, &corrupt):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return header.Encode(), nil
}

// removable returns nil if the segment can be removed.
func (w *writer) removable(number int64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closing {
		return ErrClosed
	}
	var found, next *segmentState // next is the segment whose header describes the end and content of found
	for _, p := range w.segments {
		switch {
		case p.number == number:
			found = p
		case found != nil && next == nil && !p.unreadable:
			next = p
		}
	}
	switch {
	case found == nil:
		return ErrNotFound
	case found.unreadable:
		return fmt.Errorf("unreadable segment: %w", ErrNeeded)
	case found.end == 0 || next == nil:
		return fmt.Errorf("active segment: %w", ErrNeeded)
	case next.start >= record.Position(w.durable.Load()):
		return fmt.Errorf("the header of segment %d is not durable: %w", next.number, ErrNeeded)
	}
	for shard, indexes := range found.indexes {
		if state := w.shardStates[shard]; state != nil && state.first != 0 && indexes.Overlaps(state.first, state.last) {
			return fmt.Errorf("raft may read entries %d to %d of shard %d: %w", state.first, state.last, shard, ErrNeeded)
		}
		s := indexes.Superseded
		for _, p := range w.segments {
			older := p.indexes[shard]
			if p.number < number && p.number >= s.Segment && s.From != 0 && older.Overlaps(s.From, s.Last) {
				return fmt.Errorf("segment %d holds entries that it supersedes: %w", p.number, ErrNeeded)
			}
		}
	}
	return nil
}

func (w *writer) removePart(number int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, p := range w.segments {
		if p.number == number {
			w.segments = append(w.segments[:i:i], w.segments[i+1:]...)
			return
		}
	}
}
