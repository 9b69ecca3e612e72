package log

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// A partialRecord is the beginning of an extent's first record, which did not fit in the previous extent. frame
// is retained for the loading goroutine; it may be nil.
type partialRecord struct {
	frame  *frame.Frame
	bytes  []byte
	source *extent // the previous extent, if it is still being loaded
}

// load reads and checks an extent. It starts loading the next one before the check, so that disk and processor
// work in parallel. An error or a damaged record only ends the extent: reading the record without the cache
// returns the exact error.
func (a *readAheadCache) load(e *extent, partial partialRecord) {
	number, _ := segment.SplitPosition(e.start)
	fs := a.log.config.FS
	file := segment.File{Path: fs.PathJoin(a.log.config.Dir, segment.Name(number)), Number: number, Seed: a.log.readers.seed}
	f, err := a.read(&file, e, partial)
	if err != nil {
		a.finishLoad(e, nil, nil, e.start)
		return
	}
	commands, end := indexRecords(&file, f.Bytes(), e.start)
	if end > e.start {
		prefetch := a.setRecordsEnd(e, end)
		a.prefetch(end, prefetch, partialRecord{frame: f, bytes: f.Bytes()[end-e.start:], source: e})
		if requested := a.publishEnd(e); requested > prefetch { // by a reader in the meantime
			a.prefetch(end, requested, partialRecord{})
		}
	}
	for i := range commands {
		if _, _, err := file.CheckRecord(f.Bytes()[commands[i].position-e.start:], commands[i].position); err != nil {
			commands, end = commands[:i], commands[i].position
			f.Resize(int(end - e.start)) // the remaining records must be read again
			break
		}
	}
	a.finishLoad(e, f, commands, end)
}

// setRecordsEnd stores the end of an extent's records, and returns the number of extents to load after it.
func (a *readAheadCache) setRecordsEnd(e *extent, end record.Position) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	e.end = end
	return e.prefetch
}

// publishEnd makes the end of an extent known to other prefetches. This must follow the prefetch of the next
// extent, which reuses the partial record. It returns the number of extents to load after this one.
func (a *readAheadCache) publishEnd(e *extent) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	e.endKnown = true
	return e.prefetch
}

// finishLoad publishes a loaded extent, or removes it if nothing could be read.
func (a *readAheadCache) finishLoad(e *extent, f *frame.Frame, commands []cachedCommand, end record.Position) {
	a.mu.Lock()
	defer a.mu.Unlock()
	close(e.loaded)
	a.loading--
	e.end = end
	if e.isStale || a.closed || end == e.start {
		a.extents.remove(e)
		if f != nil {
			f.Release()
		}
	} else {
		a.now = time.Now()
		e.frame, e.commands, e.usedAt, e.use = f, commands, a.now, a.extents.byUse.PushBack(e)
		for i := range commands {
			e.batchBytes += int64(commands[i].body)
		}
		a.beginTrial(e)
		a.log.stats.extents.Add(1)
	}
	if a.closed && a.loading == 0 {
		close(a.done)
	}
}

// read reads the data of an extent after the partial record. If the extent's first record is larger than the
// extent, it reads that whole record.
func (a *readAheadCache) read(file *segment.File, e *extent, partial partialRecord) (*frame.Frame, error) {
	f := a.pool.Get(int(e.end - e.start))
	n := 0
	if partial.frame != nil {
		n = copy(f.Bytes(), partial.bytes)
		partial.frame.Release()
	}
	f, n, err := a.readMissing(file, e.start, f, n)
	if err != nil {
		return nil, err
	}
	header, err := segment.ParseHeader(f.Bytes(), e.start, file.Seed)
	isFull := n == int(e.end-e.start)
	if size := header.Size(); err == nil && isFull && size > int64(n) && size <= int64(e.bound-e.start) {
		if !a.growExtent(e, size) {
			f.Release()
			return nil, fmt.Errorf("record of %d bytes at %d exceeds the cache: %w", size, e.start, ErrNotFound)
		}
		large := a.pool.Get(int(size))
		copy(large.Bytes(), f.Bytes())
		f.Release()
		f, _, err = a.readMissing(file, e.start, large, n)
		return f, err
	}
	return f, nil
}

// growExtent enlarges an extent to the size of one large record.
func (a *readAheadCache) growExtent(e *extent, size int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	memory := int64(frame.ClassSize(int(size)))
	if memory > a.limit/2 || !a.evictFor(memory-e.memory) {
		return false
	}
	a.extents.bytes += memory - e.memory
	e.memory, e.end = memory, e.start+record.Position(size)
	return true
}

// readMissing fills a frame whose first have bytes are valid with the data from position at. It shrinks the frame
// at the end of the file, and releases it after an error.
func (a *readAheadCache) readMissing(file *segment.File, at record.Position, f *frame.Frame, have int) (*frame.Frame, int, error) {
	_, offset := segment.SplitPosition(at)
	if have < len(f.Bytes()) {
		n, err := a.readFile(file.Path, f.Bytes()[have:], offset+int64(have))
		if err != nil {
			f.Release()
			return nil, 0, err
		}
		a.log.stats.extentBytes.Add(int64(n))
		have += n
	}
	f.Resize(have)
	return f, have, nil
}

// readFile reads up to len(b) bytes at offset. It uses direct I/O if the log does, since the page cache
// would only hold a second copy.
func (a *readAheadCache) readFile(path string, b []byte, offset int64) (n int, err error) {
	if !a.log.direct.Load() {
		file, err := a.log.config.FS.Open(path)
		if err != nil {
			return 0, fmt.Errorf("open segment %s: %w", path, err)
		}
		defer func() { _ = file.Close() }() // read-only
		return readAt(file, b, offset)
	}
	return a.log.readDirect(path, b, offset)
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
	if vectors, ok := fs.(VectorFS); ok && !l.readAhead.directUnsupported.Load() {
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
		l.readAhead.directUnsupported.Store(true)
		if _, err := direct.SetDirect(false); err != nil {
			return 0, fmt.Errorf("disable direct I/O: %w", err)
		}
	}
	return readAt(file, b, offset)
}

// indexRecords returns the commands in b, which starts at position at, and the end of the last complete record.
func indexRecords(file *segment.File, b []byte, at record.Position) (commands []cachedCommand, end record.Position) {
	for len(b) >= segment.HeaderBytes {
		h, err := segment.ParseHeader(b, at, file.Seed)
		if err != nil || h.Size() > int64(len(b)) {
			break
		}
		if h.Kind == segment.KindCommand {
			commands = append(commands, cachedCommand{position: at, index: h.Index, shard: h.Shard, body: h.PayloadBytes - h.TailBytes})
		}
		b, at = b[h.Size():], at+record.Position(h.Size())
	}
	return commands, at
}
