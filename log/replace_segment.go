package log

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// copyStepBytes is how much of a segment's copy is written between two syncs. A single large sync
// would delay those of the log's writer.
const copyStepBytes = 2 << 20

// errReplaced ends work that began before a purge or a repair changed the record. It can be
// repeated.
var errReplaced = errors.New("the record was replaced meanwhile")

// replaceSegment replaces the file of a sealed segment by an edited copy of its records. A rename
// is atomic, so readers and the next start see either the old file or the new one.
func (l *Log) replaceSegment(number int64, edits []purgeEdit) error {
	l.removeLock <- struct{}{}
	defer func() { <-l.removeLock }()
	info, err := l.segmentInfo(number)
	if err != nil {
		return err
	}
	fs, dir := l.config.FS, l.config.Dir
	_, end := segment.SplitPosition(info.End)
	if usage, err := fs.GetDiskUsage(dir); err == nil { // The copy may borrow half of the reserve.
		if needed := uint64(end) + l.config.reservedBytes(usage)/2; usage.AvailBytes < needed {
			return fmt.Errorf("%d bytes free in %s, a copy of the segment needs %d: %w", usage.AvailBytes, dir, needed, syscall.ENOSPC)
		}
	}
	temporary := fs.PathJoin(dir, purgingName)
	file, err := fs.Create(temporary, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err = errors.Join(l.copyEdited(file, number, end, edits), file.Close()); err == nil {
		l.replacements.Add(1)
		defer l.replacements.Add(1)
		err = fs.Rename(temporary, fs.PathJoin(dir, segment.Name(number)))
	}
	if err != nil {
		return l.failOnSyncError(errors.Join(err, fs.Remove(temporary)))
	}
	l.readers.reopen(number)
	l.uncache(number)
	for i := range edits {
		l.tail.remove(edits[i].header.Position)
		l.repairer.clearDamage(edits[i].header.Position)
	}
	l.stats.purged.Add(1)
	l.config.Logger.Info("segment purged", "segment", number, "entries", len(edits))
	return l.syncDir()
}

// copyEdited writes the first end bytes of a segment to a file, and syncs it. Damage in the records
// is copied too, and stays detectable because the checksums of batches are not computed again.
func (l *Log) copyEdited(file vfs.File, number, end int64, edits []purgeEdit) error {
	r, err := l.readers.acquire(number)
	if err != nil {
		return err
	}
	defer l.readers.release(r)
	if l.direct.Load() { // The copy is not verified, so it must not take an outdated page from the page cache.
		source := &pacedReader{log: l, path: r.Path, buffer: newAlignedBuffer(uncachedStepBytes)}
		r = &reader{File: l.readers.describe(source, r.Path, number)}
	}
	w := bufio.NewWriterSize(syncingWriter{file}, int(min(end, copyStepBytes)))
	at := int64(0)
	for i := range edits {
		_, offset := segment.SplitPosition(edits[i].header.Position)
		if _, err := io.CopyN(w, io.NewSectionReader(r.Source, at, offset-at), offset-at); err != nil {
			return err
		}
		edited, err := edits[i].apply(r)
		if err != nil {
			return err
		}
		if _, err := w.Write(edited); err != nil {
			return err
		}
		at = offset + int64(len(edited))
	}
	if _, err := io.Copy(w, io.NewSectionReader(r.Source, at, end-at)); err != nil {
		return err
	}
	return w.Flush()
}

// apply returns the edited record, with header and padding.
func (e *purgeEdit) apply(r *reader) ([]byte, error) {
	_, offset := segment.SplitPosition(e.header.Position)
	h, err := r.ReadHeader(offset)
	if err != nil {
		return nil, err
	}
	if h != e.header {
		return nil, errReplaced
	}
	footer, err := record.ParseFooter(e.footer)
	if err != nil {
		return nil, err
	}
	edited := make([]byte, h.Size())
	payload := edited[segment.HeaderBytes:][:h.PayloadBytes]
	for i := range footer.BatchCount() {
		row := footer.Batch(i)
		if _, err := r.Source.ReadAt(payload[row.Position:][:row.Bytes], offset+segment.HeaderBytes+int64(row.Position)); err != nil {
			return nil, err
		}
	}
	copy(payload[len(payload)-len(e.footer):], e.footer)
	h.TailBytes, h.TailCRC = uint32(len(e.footer)), record.Castagnoli(0, e.footer)
	h.Encode(edited, r.Seed)
	return edited, nil
}

// A syncingWriter syncs after each write.
type syncingWriter struct{ file vfs.File }

func (w syncingWriter) Write(b []byte) (int, error) {
	n, err := w.file.Write(b)
	if err != nil {
		return n, err
	}
	if err := w.file.Sync(); err != nil {
		return n, fmt.Errorf("%w: %s: %w", fsync.ErrSync, purgingName, err)
	}
	return n, nil
}

// isLeftover reports whether a file remains from an interrupted removal or purge.
func (l *Log) isLeftover(name string) bool {
	number, isSegment := segment.ParseName(name)
	return name == purgingName || isSegment && l.removed.contains(number, number)
}

// removeLeftover removes a file of the log's directory if it is a leftover.
func (l *Log) removeLeftover(name string) error {
	if !l.isLeftover(name) {
		return nil
	}
	path := l.config.FS.PathJoin(l.config.Dir, name)
	if err := l.config.FS.Remove(path); err != nil {
		return fmt.Errorf("finish removing %s: %w", path, err)
	}
	return nil
}

func (l *Log) syncDir() error { return l.failOnSyncError(fsync.Dir(l.config.FS, l.config.Dir)) }
