package log

import (
	"errors"
	"io"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// errNoRoom ends the load of an extent for which the cache or the system has no memory.
var errNoRoom = errors.New("no memory for the extent")

// load reads and checks an extent, and then starts to load the next one. An error or a damaged record only ends
// the extent: reading the record without the cache returns the exact error.
func (a *readAheadCache) load(e *extent) {
	number, _ := segment.SplitPosition(e.start)
	fs := a.log.config.FS
	file := segment.File{Path: fs.PathJoin(a.log.config.Dir, segment.Name(number)), Number: number, Seed: a.log.readers.seed}
	f, err := a.read(&file, e)
	if err != nil {
		a.finishLoad(e, nil, nil, e.start)
		return
	}
	commands, end := indexRecords(&file, f.Bytes(), e.start)
	for i := range commands {
		if _, _, err := file.CheckRecord(f.Bytes()[commands[i].position-e.start:], commands[i].position); err != nil {
			commands, end = commands[:i], commands[i].position
			break
		}
	}
	a.prefetch(end, a.finishLoad(e, f, commands, end))
}

// finishLoad publishes a loaded extent, or removes it if nothing could be read. It returns the number of extents
// to load after this one.
func (a *readAheadCache) finishLoad(e *extent, f *frame.Frame, commands []cachedCommand, end record.Position) (prefetch int) {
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
		e.frame, e.commands, e.use, prefetch = f, commands, a.extents.byUse.PushBack(e), e.prefetch
		for i := range commands {
			e.batchBytes += int64(commands[i].body)
		}
		a.log.stats.extents.Add(1)
		a.log.stats.extentBytes.Add(int64(end - e.start))
	}
	if a.closed && a.loading == 0 {
		close(a.done)
	}
	return prefetch
}

// read reads the data of an extent, or all of its first record if that is larger. It opens the file each time, so
// that a load neither delays a removal nor changes how the kernel reads ahead for other readers.
func (a *readAheadCache) read(file *segment.File, e *extent) (*frame.Frame, error) {
	source, err := a.log.config.FS.Open(file.Path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = source.Close() }() // read-only
	f, err := a.readRange(source, e.start, int(e.end-e.start))
	if err != nil {
		return nil, err
	}
	header, err := segment.ParseHeader(f.Bytes(), e.start, file.Seed)
	n := len(f.Bytes())
	if size := header.Size(); err == nil && n == int(e.end-e.start) && size > int64(n) && size <= int64(e.bound-e.start) {
		f.Release()
		if !a.growExtent(e, size) {
			return nil, errNoRoom
		}
		return a.readRange(source, e.start, int(size))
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

// readRange returns a frame with some bytes from position at, fewer at the end of the file. The record that
// did not fit into the previous extent is read again, from the page cache.
func (a *readAheadCache) readRange(source io.ReaderAt, at record.Position, bytes int) (*frame.Frame, error) {
	f := a.pool.TryGet(bytes)
	if f == nil {
		return nil, errNoRoom
	}
	_, offset := segment.SplitPosition(at)
	n, err := readAt(source, f.Bytes(), offset)
	if err != nil {
		f.Release()
		return nil, err
	}
	f.Resize(n)
	return f, nil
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
