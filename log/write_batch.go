package log

import (
	"fmt"
	"math"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// write writes the records, with one call per segment if possible, and syncs. Durable markers alone are
// not synced unless sync is set: they only give later recoveries more evidence.
func (w *writer) write(items []queuedRecord, sync bool) error {
	var total int64
	for i := range items {
		it := &items[i]
		if it.segmentHeader != nil {
			if err := w.startSegment(it.segmentHeader); err != nil {
				return err
			}
		}
		if err := w.add(it.data, it.header.Size(), it.header.Position); err != nil {
			return err
		}
		total += it.header.Size()
		sync = sync || it.header.Kind != segment.KindDurableMarker
	}
	w.stats.records.Add(int64(len(items)))
	if !sync {
		return w.flush()
	}
	w.noteGroup(total)
	end, bytes := w.groupCommit.end(), w.groupCommit.bytes
	if err := w.finishZeroing(end); err != nil {
		return err
	}
	overwrites := end <= w.file.writtenTo
	if err := w.flushAndSync(); err != nil {
		return err
	}
	if overwrites {
		w.startZeroing(end, bytes)
	}
	return nil
}

// flushAndSync makes the buffered data and everything before it durable.
func (w *writer) flushAndSync() error {
	if w.canWriteDurably() {
		return w.flushDurably()
	}
	if w.file.direct {
		w.zeroAhead()
	}
	if err := w.flush(); err != nil {
		return err
	}
	return w.syncFile()
}

// add buffers data, padded to size, for the position after the buffered data. It writes when the buffer
// is full.
func (w *writer) add(data []byte, size int64, at record.Position) error {
	if len(w.groupCommit.buffers) == 0 {
		_, offset := segment.SplitPosition(at)
		w.groupCommit.reset(offset)
	}
	for data, size = w.groupCommit.add(data, size, w.file.alignment); size > 0; data, size = w.groupCommit.add(data, size, w.file.alignment) {
		if err := w.flush(); err != nil {
			return err
		}
	}
	return nil
}

// flush writes the buffered data with one call.
func (w *writer) flush() error {
	g := &w.groupCommit
	if len(g.buffers) == 0 {
		return nil
	}
	if err := w.finishZeroing(g.end()); err != nil {
		return err
	}
	err := w.writeOnce(g)
	for err != nil && isFull(err) && w.waitForDiskSpace(err) {
		err = w.writeOnce(g)
	}
	if err != nil {
		return fmt.Errorf("write %d bytes at %d of the active segment: %w", g.bytes, g.offset, err)
	}
	w.finishFlush()
	return nil
}

// finishFlush counts the buffered data as written.
func (w *writer) finishFlush() {
	g := &w.groupCommit
	w.stats.bytes.Add(g.bytes - g.zeros)
	w.stats.zeroed.Add(g.zeros)
	w.blocked.Store(false)
	g.reset(g.end())
}

// writeOnce writes the buffered data once and keeps it for a retry.
func (w *writer) writeOnce(g *writeBuffer) error {
	w.watchdog.Start("a write to the log", g.bytes)
	defer w.watchdog.End()
	w.stats.writes.Add(1)
	w.file.unsynced = true
	return w.file.write(w.log, g.buffers, g.offset)
}

// waitForDiskSpace waits after a write found the disk full, and reports whether to retry. Meanwhile the
// queued records wait and this node stops replicating; the others continue.
func (w *writer) waitForDiskSpace(cause error) bool {
	if now := time.Now(); now.Sub(w.diskFullLoggedAt) > time.Minute {
		w.diskFullLoggedAt = now
		w.log.config.Logger.Error("disk full: the log resumes when space is free; delete other files or enlarge the disk", "error", cause)
	}
	w.blocked.Store(true)
	return w.log.awaitDiskSpace()
}

// IsBlocked reports whether writes are waiting for space on a full disk.
func (l *Log) IsBlocked() bool { return l.writer.blocked.Load() }

// inFlightBytes returns the size of the group that is being written.
func (w *writer) inFlightBytes() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.unsynced.writing.bytes
}

func (w *writer) syncFile() error {
	w.watchdog.Start("a sync of the log", w.inFlightBytes())
	start := time.Now()
	err := w.file.SyncData()
	w.endSync(start)
	if err != nil {
		return fmt.Errorf("sync the active segment: %w", err)
	}
	w.file.unsynced = false
	return nil
}

// endSync counts a sync that the watchdog has watched since start.
func (w *writer) endSync(start time.Time) {
	elapsed := time.Since(start)
	w.stats.syncNanos.Add(int64(elapsed))
	w.log.syncLatency.add(elapsed)
	w.watchdog.End()
	w.stats.syncs.Add(1)
}

// openNext returns the next segment, which the preparer has usually created already.
func (w *writer) openNext() (*segmentOutput, error) {
	w.watchdog.Start("the creation of a log segment", 0)
	defer w.watchdog.End()
	return w.preparer.next()
}

// startSegment continues in the next segment. It first syncs the current one, as the next segment's
// header states.
func (w *writer) startSegment(header []byte) error {
	if w.file != nil {
		if err := w.finishZeroing(math.MaxInt64); err != nil {
			return err
		}
		if err := w.flush(); err != nil {
			return err
		}
		if err := w.syncFile(); err != nil {
			return err
		}
		if err := w.file.Close(); err != nil {
			return fmt.Errorf("close the full segment: %w", err)
		}
		w.file = nil
	}
	file, err := w.openNext()
	for err != nil && isFull(err) && w.waitForDiskSpace(err) {
		file, err = w.openNext()
	}
	if err != nil {
		return fmt.Errorf("start a new segment: %w", err)
	}
	w.file = file
	w.stats.created.Add(1)
	w.groupCommit.reset(0)
	return w.add(header, int64(len(header)), 0)
}
