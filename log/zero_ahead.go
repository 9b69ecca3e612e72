package log

import (
	"errors"
	"fmt"
	"syscall"
	"time"
)

// With direct I/O, a write to space that was only reserved changes file metadata, so each sync must also commit the file
// system's journal. Small groups therefore write zeros after their records now and then. The groups that follow overwrite
// them: that changes no metadata, and one call writes and syncs. While that lasts, further zeros are written in the background.
const (
	// zeroAheadMean is the largest mean size of the recent groups, in bytes, at which zeros are written. Zeros double the
	// bytes of every group, and save each one a commit of the journal, which writes about three blocks.
	zeroAheadMean = 3 * blockBytes
	// meanGroups is about how many groups count as recent.
	meanGroups = 64
	// zeroAheadGroup is the largest group, in bytes, that is followed by zeros. It bounds the delay that they add.
	zeroAheadGroup = 128 << 10
	// zeroAheadBytes is how many zeros a group writes itself, and zeroAheadFactor how many for each byte of a larger group. More
	// would delay it noticeably.
	zeroAheadBytes  = 64 << 10
	zeroAheadFactor = 4
	// zeroingBytes is how many zeros are written at a time in the background. The sync after them is several times as slow as
	// the others, so it must be rarer than one in a hundred to stay out of the 99th percentile.
	zeroingBytes = 512 << 10
)

// noteGroup adds a group that is about to be synced to the moving average.
func (w *writer) noteGroup(bytes int64) { w.meanGroupBytes += (bytes - w.meanGroupBytes) / meanGroups }

// zeroAhead adds zeros to the buffered data if the group is small and goes beyond the space that was written before.
func (w *writer) zeroAhead() {
	g := &w.groupCommit
	end := g.end()
	if end <= w.file.writtenTo {
		return
	}
	if size := w.zerosAfter(end, g.bytes, max(zeroAheadBytes, zeroAheadFactor*g.bytes)); size > 0 {
		g.add(nil, size, w.file.alignment)
		g.zeros = g.end() - end
	}
	w.file.writtenTo = g.end()
}

// zerosAfter returns how many zeros, at most step, to write at an offset after a group. They end with a block.
func (w *writer) zerosAfter(offset, groupBytes, step int64) int64 {
	if groupBytes > zeroAheadGroup || w.meanGroupBytes > zeroAheadMean {
		return 0
	}
	return max(0, min(offset+step, w.log.config.SegmentBytes)&^(blockBytes-1)-offset)
}

// canWriteDurably reports whether flushDurably may write the buffered data: it overwrites zeros, and nothing else waits
// for a sync.
func (w *writer) canWriteDurably() bool {
	g := &w.groupCommit
	return w.file.direct && !w.file.unsynced && len(g.buffers) > 0 && g.end() <= w.file.writtenTo
}

// flushDurably writes and syncs the buffered data with one call.
func (w *writer) flushDurably() error {
	g := &w.groupCommit
	err := w.writeDurablyOnce(g)
	for err != nil && isFull(err) && w.waitForDiskSpace(err) { // only some file systems need space to overwrite
		err = w.writeDurablyOnce(g)
	}
	if errors.Is(err, syscall.EINVAL) { // the file system rejects direct I/O, which flush handles
		if err := w.flush(); err != nil {
			return err
		}
		return w.syncFile()
	}
	if err != nil {
		return fmt.Errorf("write and sync %d bytes at %d of the active segment: %w", g.bytes, g.offset, err)
	}
	w.finishFlush()
	return nil
}

func (w *writer) writeDurablyOnce(g *writeBuffer) error {
	w.watchdog.Start("a sync of the log", g.bytes)
	defer w.endSync(time.Now())
	w.stats.writes.Add(1)
	return w.file.WriteVectorSync(g.buffers, g.offset)
}
