package simtest

import (
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
)

const (
	pageBytes       = 4096
	sectorBytes     = 512 // written atomically
	maxClearedPages = 64
)

// volume is the content of a disk: a tree of files, the synced state, and the used space. It is not safe for
// concurrent use and is guarded by Disk.
//
// The cost of a sync depends on the data written since the last one, not on the size of the file.
type volume struct {
	root       *inode
	capacity   int64
	otherBytes int64  // used by other programs
	counts     uint64 // calls of used

	beforeSegment func()        // called once, before the next segment is created
	logWritten    chan struct{} // closed after the next write to a segment; nil if nobody waits
}

// inode is a file or a directory.
type inode struct {
	children map[string]*inode // of a directory; nil for a file
	synced   map[string]*inode // entries that survive a power failure

	countedIn uint64 // the last call of volume.used that has counted it

	size, syncedSize int64
	reserved         int64            // preallocated bytes
	pages            [][]byte         // nil pages are zero
	unsyncedPages    map[int64][]byte // previous content of the pages that were written since the last sync
}

// zeroPage is shared by all pages that contain only zeros. It must not be modified.
var zeroPage = make([]byte, pageBytes)

func newDir() *inode { return &inode{children: map[string]*inode{}, synced: map[string]*inode{}} }

func newFile() *inode { return &inode{unsyncedPages: map[int64][]byte{}} }

func newVolume(capacity int64) *volume { return &volume{root: newDir(), capacity: capacity} }

func (i *inode) isDir() bool { return i.children != nil }

// used returns the number of bytes used by files.
func (v *volume) used() int64 {
	v.counts++
	return v.root.used(v.counts)
}

// used counts a file once, however many names it has.
func (i *inode) used(count uint64) int64 {
	if i.countedIn == count {
		return 0
	}
	i.countedIn = count
	total := max(i.reserved, int64(len(i.pages))*pageBytes)
	if i.isDir() {
		for _, child := range i.children {
			total += child.used(count)
		}
	}
	return total
}

// freeBytes returns the number of free bytes.
func (v *volume) freeBytes() int64 { return max(0, v.capacity-v.otherBytes-v.used()) }

func pathElements(name string) []string {
	name = strings.Trim(path.Clean("/"+name), "/")
	if name == "" {
		return nil
	}
	return strings.Split(name, "/")
}

// find returns the inode of a name, or nil.
func (v *volume) find(name string) *inode {
	n := v.root
	for _, part := range pathElements(name) {
		if n = n.children[part]; n == nil {
			return nil
		}
	}
	return n
}

// lookupParent returns the parent directory of a path and the last path element.
func (v *volume) lookupParent(op, name string) (*inode, string, error) {
	parts := pathElements(name)
	if len(parts) == 0 {
		return nil, "", &fs.PathError{Op: op, Path: name, Err: fs.ErrInvalid}
	}
	parent := v.find(path.Join(parts[:len(parts)-1]...))
	if parent == nil || !parent.isDir() {
		return nil, "", &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
	}
	return parent, parts[len(parts)-1], nil
}

func (i *inode) readAt(b []byte, offset int64) int {
	if offset >= i.size {
		return 0
	}
	b = b[:min(int64(len(b)), i.size-offset)]
	for done := 0; done < len(b); {
		at := offset + int64(done)
		page, within := at/pageBytes, at%pageBytes
		part := b[done:min(len(b), done+int(pageBytes-within))]
		if int(page) < len(i.pages) && i.pages[page] != nil {
			copy(part, i.pages[page][within:])
		} else {
			clear(part)
		}
		done += len(part)
	}
	return len(b)
}

// growth returns by how many bytes a write up to end increases the used space.
func (i *inode) growth(end int64) int64 {
	return max(0, (end+pageBytes-1)/pageBytes*pageBytes-max(i.reserved, int64(len(i.pages))*pageBytes))
}

func (i *inode) writeAt(b []byte, offset int64) {
	end := offset + int64(len(b))
	if pages := int((end + pageBytes - 1) / pageBytes); pages > len(i.pages) {
		i.pages = append(i.pages, make([][]byte, pages-len(i.pages))...)
	}
	i.size = max(i.size, end)
	for len(b) > 0 {
		page, within := offset/pageBytes, offset%pageBytes
		part := b[:min(len(b), int(pageBytes-within))]
		old := i.pages[page]
		_, dirty := i.unsyncedPages[page]
		if !dirty {
			i.unsyncedPages[page] = old
		}
		switch {
		case len(part) == pageBytes && string(part) == string(zeroPage):
			i.pages[page] = zeroPage
		case dirty && old != nil && &old[0] != &zeroPage[0]:
			copy(old[within:], part)
		default: // keep the old page for crashed
			fresh := make([]byte, pageBytes)
			copy(fresh, old)
			copy(fresh[within:], part)
			i.pages[page] = fresh
		}
		b, offset = b[len(part):], offset+int64(len(part))
	}
}

// sync makes the current content of the file or directory survive a power failure.
func (i *inode) sync() {
	if i.isDir() {
		i.synced = maps.Clone(i.children)
		return
	}
	i.syncedSize = i.size
	if len(i.unsyncedPages) > maxClearedPages { // clearing a map takes time in proportion to its largest size
		i.unsyncedPages = map[int64][]byte{}
	} else {
		clear(i.unsyncedPages)
	}
}

// syncRange is sync for a part of a file.
func (i *inode) syncRange(from, to int64) {
	i.syncedSize = max(i.syncedSize, min(to, i.size))
	for page := from / pageBytes; page*pageBytes < to; page++ {
		before, dirty := i.unsyncedPages[page]
		if !dirty {
			continue
		}
		start, end := max(from-page*pageBytes, 0), min(to-page*pageBytes, pageBytes)
		if end-start == pageBytes {
			delete(i.unsyncedPages, page)
			continue
		}
		after := make([]byte, pageBytes) // the rest of the page stays as it was
		copy(after, before)
		copy(after[start:end], i.pages[page][start:end])
		i.unsyncedPages[page] = after
	}
}

// crashed returns the content after a power failure: the synced data and about percent of the rest, by
// sector. The old volume remains usable. Pages are shared and copied on write.
func (v *volume) crashed(random *rand.Rand, percent int) *volume {
	return &volume{root: v.root.crashed(random, percent, map[*inode]*inode{}), capacity: v.capacity, otherBytes: v.otherBytes}
}

func (i *inode) crashed(random *rand.Rand, percent int, copies map[*inode]*inode) *inode {
	if m := copies[i]; m != nil {
		return m
	}
	keep := func() bool { return percent > 0 && random.IntN(100) < percent }
	if i.isDir() {
		m := newDir()
		copies[i] = m
		names := maps.Clone(i.synced)
		for _, name := range slices.Sorted(maps.Keys(i.children)) {
			if names[name] != i.children[name] && keep() {
				names[name] = i.children[name]
			}
		}
		existing := map[*inode]bool{} // a renamed file has at least one of its names
		for _, child := range i.children {
			existing[child] = true
		}
		for _, name := range slices.Sorted(maps.Keys(i.synced)) {
			if i.children[name] == nil && !existing[i.synced[name]] && keep() { // an unsynced removal that has reached the disk
				delete(names, name)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(names)) {
			m.children[name] = names[name].crashed(random, percent, copies)
		}
		m.sync()
		return m
	}
	m := newFile()
	copies[i] = m
	m.size, m.reserved, m.pages = i.syncedSize, i.reserved, slices.Clone(i.pages)
	for _, page := range slices.Sorted(maps.Keys(i.unsyncedPages)) {
		content := make([]byte, pageBytes)
		copy(content, i.unsyncedPages[page])
		for at := 0; at < pageBytes; at += sectorBytes {
			if i.pages[page] != nil && keep() {
				copy(content[at:at+sectorBytes], i.pages[page][at:])
				m.size = max(m.size, min(i.size, page*pageBytes+int64(at)+sectorBytes))
			}
		}
		m.pages[page] = content
	}
	m.pages = m.pages[:min(len(m.pages), int((m.size+pageBytes-1)/pageBytes))]
	m.sync()
	return m
}

// flipBit flips a bit without changing the sync state.
func (i *inode) flipBit(offset int64, bit uint) {
	page, within := offset/pageBytes, offset%pageBytes
	fresh := make([]byte, pageBytes)
	copy(fresh, i.pages[page])
	fresh[within] ^= 1 << bit
	i.pages[page] = fresh
}

// clone returns a copy of the tree that is independent of later writes.
func (i *inode) clone() *inode {
	if i.isDir() {
		m := newDir()
		for name, child := range i.children {
			m.children[name] = child.clone()
		}
		m.sync()
		return m
	}
	m := newFile()
	m.size, m.reserved, m.pages = i.size, i.reserved, slices.Clone(i.pages)
	for page := range i.unsyncedPages { // these pages may still be modified in place
		if p := m.pages[page]; p != nil {
			m.pages[page] = slices.Clone(p)
		}
	}
	m.sync()
	return m
}

// errFull is returned by writes that need more space than there is.
var errFull error = syscall.ENOSPC
