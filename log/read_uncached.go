package log

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

const (
	// minUncachedBytes is the size from which a read bypasses the page cache. Smaller ones share pages with their neighbours.
	minUncachedBytes = 32 << 10
	// uncachedStepBytes is the size of one direct read, for which a sync may have to wait.
	uncachedStepBytes = 128 << 10
)

// ReadUncached is Read for background work that goes through much of the log once. If the log uses direct I/O, so do large reads:
// the kernel would fill its memory with them, and read the data of other partitions ahead while producers wait for the disk.
// The segment may be removed and shrunk during such a read, which then fails its checks.
func (s *Shard) ReadUncached(i record.Index, pos record.Position, start, bytes uint32) ([]byte, *frame.Frame, error) {
	if payload, f, ok := s.cached(pos); ok {
		return slicePayload(payload, f, i, start, bytes)
	}
	if l := s.log; bytes >= minUncachedBytes && l.direct.Load() && !l.closed.Load() && pos < l.tail.startPosition() {
		if b, f, err := s.readRun(l.directFile(SegmentOf(pos)), i, pos, start, bytes); err == nil {
			return b, f, nil
		}
	}
	return s.Read(i, pos, start, bytes) // also tells damage from a removed segment, and repairs it
}

// readChecked calls a function that reads and verifies bytes of the segment at a position. The kernel may
// have cached a page before a direct write filled it, so only what also fails without the page cache is damage.
func (l *Log) readChecked(pos record.Position, read func(*reader) error) error {
	h, err := l.reader(pos)
	if err != nil {
		return err
	}
	defer l.readers.release(h)
	if err = read(h); IsDamage(err) && l.direct.Load() && read(l.directFile(h.Number)) == nil {
		return nil
	}
	return err
}

// directFile returns a reader that bypasses the page cache, and needs no release.
func (l *Log) directFile(number int64) *reader {
	path := l.config.FS.PathJoin(l.config.Dir, segment.Name(number))
	return &reader{File: l.readers.describe(directReader{l, path}, path, number)}
}

// A directReader reads any range of a segment with direct I/O.
type directReader struct {
	log  *Log
	path string
}

// ReadAt implements io.ReaderAt.
func (r directReader) ReadAt(b []byte, offset int64) (n int, err error) {
	end := segment.AlignUp(offset + int64(len(b)))
	at := offset &^ (segment.Align - 1)
	f := r.log.config.Pool.Get(int(min(end-at, uncachedStepBytes)))
	defer f.Release()
	for ; n < len(b); at += uncachedStepBytes {
		step := f.Bytes()[:min(end-at, uncachedStepBytes)]
		got, err := r.log.readDirect(r.path, step, at)
		if err != nil {
			return n, err
		}
		n += copy(b[n:], step[min(int(max(offset-at, 0)), got):got])
		if got < len(step) && n < len(b) {
			return n, io.EOF
		}
	}
	return n, nil
}

// readDirect reads up to len(b) bytes at offset, with direct I/O if the file system supports it. Address, length
// and offset must then be aligned.
func (l *Log) readDirect(path string, b []byte, offset int64) (n int, err error) {
	fs := l.config.FS
	file, err := fs.Open(path)
	if err != nil {
		return 0, fmt.Errorf("open segment %s: %w", path, err)
	}
	defer func() { _ = file.Close() }() // read-only
	if vectors, ok := fs.(VectorFS); ok && !l.noDirectReads.Load() {
		direct := vectors.Vector(file)
		alignment, err := direct.SetDirect(true)
		if err == nil && maxAlignment%alignment == 0 {
			n, err := readAt(direct, b, offset)
			if !errors.Is(err, syscall.EINVAL) {
				return n, err
			}
			if n > 0 { // the file does not end at a sector boundary
				return n, nil
			}
		}
		l.noDirectReads.Store(true)
		if _, err := direct.SetDirect(false); err != nil {
			return 0, fmt.Errorf("disable direct I/O: %w", err)
		}
	}
	return readAt(file, b, offset)
}
