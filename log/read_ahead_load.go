package log

import (
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// errNoRoom ends the load of an extent for which the cache or the system has no memory.
var errNoRoom = errors.New("no memory for the extent")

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
		e.frame, e.commands, e.use = f, commands, a.extents.byUse.PushBack(e)
		for i := range commands {
			e.batchBytes += int64(commands[i].body)
		}
		a.log.stats.extents.Add(1)
	}
	if a.closed && a.loading == 0 {
		close(a.done)
	}
}

// read reads the data of an extent after the partial record. If the extent's first record is larger than the
// extent, it reads that whole record.
func (a *readAheadCache) read(file *segment.File, e *extent, partial partialRecord) (*frame.Frame, error) {
	if partial.frame != nil {
		defer partial.frame.Release()
	}
	f, err := a.readMissing(file, e.start, int(e.end-e.start), partial.bytes)
	if err != nil {
		return nil, err
	}
	header, err := segment.ParseHeader(f.Bytes(), e.start, file.Seed)
	n := len(f.Bytes())
	if size := header.Size(); err == nil && n == int(e.end-e.start) && size > int64(n) && size <= int64(e.bound-e.start) {
		defer f.Release()
		if !a.growExtent(e, size) {
			return nil, errNoRoom
		}
		return a.readMissing(file, e.start, int(size), f.Bytes())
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

// readMissing returns a frame with some bytes from position at, fewer at the end of the file. It reads only
// what follows the known ones.
func (a *readAheadCache) readMissing(file *segment.File, at record.Position, bytes int, known []byte) (*frame.Frame, error) {
	f := a.pool.TryGet(bytes)
	if f == nil {
		return nil, errNoRoom
	}
	_, offset := segment.SplitPosition(at)
	have := copy(f.Bytes(), known)
	if have < bytes {
		n, err := a.readFile(file.Path, f.Bytes()[have:], offset+int64(have))
		if err != nil {
			f.Release()
			return nil, err
		}
		a.log.stats.extentBytes.Add(int64(n))
		have += n
	}
	f.Resize(have)
	return f, nil
}

// readFile reads up to len(b) bytes at offset through the page cache. It opens the file each time, so that
// a load neither delays a removal nor changes how the kernel reads ahead for other readers.
func (a *readAheadCache) readFile(path string, b []byte, offset int64) (int, error) {
	file, err := a.log.config.FS.Open(path)
	if err != nil {
		return 0, fmt.Errorf("open segment %s: %w", path, err)
	}
	defer func() { _ = file.Close() }() // read-only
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
