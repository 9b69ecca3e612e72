package log

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/segment"
)

// maxOpenFiles is the maximum number of segment files open for reading.
const maxOpenFiles = 128

// fileCache keeps segment files open for reading and closes the least recently used ones.
type fileCache struct {
	fs   FS
	dir  string
	seed uint32
	// onRepair is called when a damaged header was corrected; see segment.File.
	onRepair func(number, offset int64)

	mu       sync.Mutex // guards the fields below
	open     map[int64]*reader
	uses     int64
	removing int64 // the segment that is being removed, or 0
	removals int64 // number of removals started, and of files replaced
	closed   bool
}

// A reader is a segment file opened for reading, shared by its users.
type reader struct {
	segment.File

	file    vfs.File
	refs    int   // number of users; guarded by fileCache.mu, like the fields below
	used    int64 // time of the last use, as a counter
	evicted bool  // no longer in fileCache.open; the last user closes it
}

func newFileCache(fs FS, dir string, seed uint32) *fileCache {
	return &fileCache{fs: fs, dir: dir, seed: seed, open: map[int64]*reader{}}
}

// acquire returns the reader of a segment; the caller must release it. A missing file is ErrNotFound. No lock is
// held while the file is opened.
func (c *fileCache) acquire(number int64) (*reader, error) {
	path := c.fs.PathJoin(c.dir, segment.Name(number))
	for {
		h, removals, isRemoving := c.lookup(number)
		if isRemoving {
			return nil, fmt.Errorf("segment %s is being removed: %w", path, ErrNotFound)
		}
		if h != nil {
			return h, nil
		}
		file, err := c.fs.Open(path)
		if isNotExist(err) {
			return nil, fmt.Errorf("segment %s was removed: %w", path, ErrNotFound)
		}
		if err != nil {
			return nil, fmt.Errorf("open segment %s: %w", path, err)
		}
		h = &reader{file: file, refs: 1}
		h.File = c.describe(file, path, number)
		retained, unused := c.add(number, h, removals)
		for _, unused := range unused {
			unused.close()
		}
		if retained != nil {
			return retained, nil
		}
	}
}

// describe returns the segment.File of an open file.
func (c *fileCache) describe(source io.ReaderAt, path string, number int64) segment.File {
	f := segment.File{Source: source, Path: path, Number: number, Seed: c.seed}
	if c.onRepair != nil {
		f.OnRepair = func(offset int64) { c.onRepair(number, offset) }
	}
	return f
}

// lookup returns the reader of an open segment with a reference, or nil, the number of removals started so far,
// and whether this segment is being removed.
func (c *fileCache) lookup(number int64) (h *reader, removals int64, isRemoving bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if number == c.removing {
		return nil, c.removals, true
	}
	return c.acquireLocked(number), c.removals, false
}

func (c *fileCache) acquireLocked(number int64) *reader {
	h := c.open[number]
	if h != nil {
		c.uses++
		h.refs++
		h.used = c.uses
	}
	return h
}

// add caches a newly opened reader. removals is the count from lookup. If another removal has started since, the
// file may have been unlinked and shrunk, so add returns nil. If another goroutine has opened the segment
// meanwhile, add returns that reader. The caller must close the unused ones.
func (c *fileCache) add(number int64, h *reader, removals int64) (retained *reader, unused []*reader) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.removals != removals {
		return nil, []*reader{h}
	}
	if other := c.acquireLocked(number); other != nil {
		return other, []*reader{h}
	}
	if c.closed { // the user closes it
		h.evicted = true
		return h, nil
	}
	c.uses++
	h.used = c.uses
	c.open[number] = h
	for len(c.open) > maxOpenFiles {
		oldest := int64(0)
		for n, h := range c.open {
			if h.refs == 0 && (oldest == 0 || h.used < c.open[oldest].used) {
				oldest = n
			}
		}
		if oldest == 0 {
			break
		}
		unused = append(unused, c.open[oldest])
		delete(c.open, oldest)
	}
	return h, unused
}

// release ends the use of a reader.
func (c *fileCache) release(h *reader) {
	c.mu.Lock()
	h.refs--
	last := h.evicted && h.refs == 0
	c.mu.Unlock()
	if last {
		h.close()
	}
}

// beginRemoval evicts a segment and rejects further reads of it until endRemoval. It reports whether the segment
// has no readers.
func (c *fileCache) beginRemoval(number int64) (unread bool) {
	c.mu.Lock()
	c.removing = number
	c.removals++
	c.mu.Unlock()
	return c.evict(number)
}

// reopen makes later reads use the file that has replaced a segment's. Present users keep the old one.
func (c *fileCache) reopen(number int64) {
	c.mu.Lock()
	c.removals++
	c.mu.Unlock()
	c.evict(number)
}

// endRemoval is called once the file is unlinked.
func (c *fileCache) endRemoval() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removing = 0
}

// evict closes a segment's file after its last use, and reports whether it has no users.
func (c *fileCache) evict(number int64) (unread bool) {
	c.mu.Lock()
	h := c.open[number]
	delete(c.open, number)
	last := false
	if h != nil {
		h.evicted = true
		last = h.refs == 0
	}
	c.mu.Unlock()
	if last {
		h.close()
	}
	return h == nil || last
}

// close closes all unused files; release closes the others.
func (c *fileCache) close() {
	c.mu.Lock()
	c.closed = true
	numbers := slices.Collect(maps.Keys(c.open))
	c.mu.Unlock()
	for _, n := range numbers {
		c.evict(n)
	}
}

// close closes the file. Errors do not matter, since it was only read.
func (r *reader) close() { _ = r.file.Close() }

func isNotExist(err error) bool { return errors.Is(err, iofs.ErrNotExist) }

// readAll reads a file of up to limit bytes.
func readAll(f io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err == nil && int64(len(b)) > limit {
		err = fmt.Errorf("more than %d bytes", limit)
	}
	return b, err
}
