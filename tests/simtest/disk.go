package simtest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/tests/directdisk"
)

var (
	errPowerless = errors.New("the simulated machine has no power")
	errDiskFault = errors.New("simulated input/output error")
)

const (
	// retryDelay is the pause after an error. Without it, virtual time would stand still while a caller
	// retries immediately, as Pebble does with flushes. The disk must not sleep while a caller holds a mutex
	// that another goroutine needs, because that also stops virtual time. Pebble creates some files with its
	// mutex held.
	retryDelay = 10 * time.Millisecond
	// endedProcessDelay is the same for an ended process, whose retries are pointless.
	endedProcessDelay = time.Second
	// maxAfterEnd is how many operations of an ended process fail at once. Its orderly end needs far fewer.
	maxAfterEnd = 10_000
	// diskBytes is the capacity of a disk.
	diskBytes = 2 << 30
)

// Disk is the disk of a machine. After a power failure, it contains everything that was synced, and a random
// part of the rest. It can be slow, full or broken, lose or restore directories, and end the process before
// any operation.
type Disk struct {
	mu      sync.Mutex // guards the fields below; never held while sleeping
	volume  *volume
	process *process
	slow    time.Duration // additional duration of each sync
	reads   slowReads

	direct bool // supports direct I/O; set before the first use
}

// process is the file system of one run of a process. After the process has ended, its remaining goroutines
// only get errors.
type process struct {
	disk       *Disk
	volume     *volume
	locks      map[string]bool
	exited     bool
	broken     bool          // all syncs fail
	paused     chan struct{} // closed by resume; nil if not paused
	afterEnd   int           // number of operations since exited was set
	steps      int           // number of modifying operations
	stopAtStep int           // the process ends before this operation; 0: never
	onStop     func()

	failures int // number of failed creations and writes
}

// NewDisk returns an empty disk.
func NewDisk() *Disk { return &Disk{volume: newVolume(diskBytes)} }

// StartProcess returns the file system for a new process.
func (d *Disk) StartProcess() vfs.FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &process{disk: d, volume: d.volume, locks: map[string]bool{}}
	d.process = p
	if d.direct {
		return &directdisk.Disk{FS: p}
	}
	return p
}

// end ends the current process. The caller holds d.mu.
func (d *Disk) end() {
	if p := d.process; p != nil {
		p.exited = true
		p.resume()
	}
}

// Crash simulates a power failure. The next process finds the synced data and about percent of the rest.
func (d *Disk) Crash(random *rand.Rand, percent int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.end()
	d.volume = d.volume.crashed(random, percent)
}

// Detach ends the current process. All data that it has written survives.
func (d *Disk) Detach() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.end()
}

// StopAt ends the current process before its nth modifying operation from now on, and calls stopped.
func (d *Disk) StopAt(n int, stopped func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.process; p != nil {
		p.stopAtStep, p.onStop = p.steps+n, stopped
	}
}

// Wipe replaces the content by an empty volume.
func (d *Disk) Wipe() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.end()
	d.volume = newVolume(diskBytes)
}

// Slow sets the additional duration of each sync.
func (d *Disk) Slow(by time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slow = by
}

// slowReads are reads from segments that take longer.
type slowReads struct {
	by    time.Duration
	total time.Duration // how much longer they may take together, so that a node that reads a lot still starts
}

// SlowReads delays the next reads from segments, together by no more than the given total.
func (d *Disk) SlowReads(by, total time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reads = slowReads{by, total}
}

// NextLogWrite returns a channel that is closed after the next write to a segment, before its sync.
func (d *Disk) NextLogWrite() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	written := make(chan struct{})
	d.volume.logWritten = written
	return written
}

// Fail makes all syncs of the current process fail.
func (d *Disk) Fail() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.process != nil {
		d.process.broken = true
	}
}

// Pause blocks all operations of the current process until Resume is called.
func (d *Disk) Pause() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.process != nil && d.process.paused == nil {
		d.process.paused = make(chan struct{})
	}
}

// Resume ends a pause.
func (d *Disk) Resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.process != nil {
		d.process.resume()
	}
}

func (p *process) resume() {
	if p.paused != nil {
		close(p.paused)
		p.paused = nil
	}
}

// FillExcept simulates other programs that leave only the given number of bytes free.
func (d *Disk) FillExcept(but int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.volume.otherBytes = max(0, d.volume.freeBytes()-but)
}

// FillBeforeSegment is FillExcept at the moment when the log creates its next segment. Then it closes filled.
func (d *Disk) FillBeforeSegment(but int64, filled chan<- struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.volume.beforeSegment = func() {
		d.volume.otherBytes = max(0, d.volume.freeBytes()-but)
		close(filled)
	}
}

// Free undoes FillExcept and FillBeforeSegment.
func (d *Disk) Free() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.volume.otherBytes, d.volume.beforeSegment = 0, nil
}

// directories returns the paths of all directories with the given name.
func (d *Disk) directories(name string) []string {
	var found []string
	var walk func(n *inode, at string)
	walk = func(n *inode, at string) {
		for child, node := range n.children {
			switch {
			case !node.isDir():
			case child == name:
				found = append(found, path.Join(at, child))
			default:
				walk(node, path.Join(at, child))
			}
		}
	}
	walk(d.volume.root, "")
	return found
}

// RemoveFolders removes all directories with the given name. The machine must not be running.
func (d *Disk) RemoveFolders(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	found := d.directories(name)
	if len(found) == 0 {
		return fmt.Errorf("remove directory %s: %w", name, fs.ErrNotExist)
	}
	for _, at := range found {
		parent, last, err := d.volume.lookupParent("remove", at)
		if err != nil {
			return err
		}
		delete(parent.children, last)
		parent.sync()
	}
	return nil
}

// Backup contains copies of directories by path.
type Backup map[string]*inode

// Backup copies all directories with the given name. The machine must not be running.
func (d *Disk) Backup(name string) Backup {
	d.mu.Lock()
	defer d.mu.Unlock()
	b := Backup{}
	for _, at := range d.directories(name) {
		b[at] = d.volume.find(at).clone()
	}
	return b
}

// Restore replaces the directories by their copies. The machine must not be running.
func (d *Disk) Restore(b Backup) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for at, copied := range b {
		parent, last, err := d.volume.lookupParent("restore", at)
		if err != nil {
			return err
		}
		parent.children[last] = copied.clone()
		parent.sync()
	}
	return nil
}

// beginOperation counts an operation, applies pauses and delays, and returns an error if the operation must
// fail.
func (p *process) beginOperation(changes, syncs bool) error {
	d := p.disk
	d.mu.Lock()
	if changes && !p.exited {
		if p.steps++; p.steps == p.stopAtStep {
			p.exited = true
			if p.onStop != nil {
				p.onStop()
			}
		}
	}
	paused, slow := p.paused, d.slow
	d.mu.Unlock()
	if paused != nil {
		<-paused
	}
	if syncs && slow > 0 {
		time.Sleep(slow)
	}
	d.mu.Lock()
	exited, broken := p.exited, p.broken
	if exited {
		p.afterEnd++
	}
	retries := p.afterEnd > maxAfterEnd
	d.mu.Unlock()
	switch {
	case retries: // a compaction of Pebble that fails when it reads is started again at once, and holds no mutex then
		time.Sleep(endedProcessDelay)
		return errPowerless
	case exited:
		return errPowerless
	case syncs && broken:
		time.Sleep(retryDelay)
		return errDiskFault
	}
	return nil
}

// delayRead is the duration of a read on a slow disk.
func (p *process) delayRead() {
	p.disk.mu.Lock()
	by := min(p.disk.reads.by, p.disk.reads.total)
	p.disk.reads.total -= by
	p.disk.mu.Unlock()
	if by > 0 {
		time.Sleep(by)
	}
}

// failed counts failed creations and writes. After many failures, the caller is a retry of Pebble that does
// not hold its mutex, so failed sleeps to let virtual time advance.
func (p *process) failed(err error) {
	if err == nil {
		return
	}
	p.disk.mu.Lock()
	p.failures++
	many, exited := p.failures > 20, p.exited
	p.disk.mu.Unlock()
	switch {
	case many && exited:
		time.Sleep(endedProcessDelay)
	case many:
		time.Sleep(retryDelay)
	}
}

// checkNotEnded blocks forever if an ended process changes a MANIFEST. After an error, Pebble would retry the
// flush in a loop without disk operations, and virtual time would stand still.
func (p *process) checkNotEnded(name string) {
	if strings.Contains(name, "MANIFEST") && p.hasExited() {
		select {}
	}
}

// hasExited reports whether the process has ended.
func (p *process) hasExited() bool {
	p.disk.mu.Lock()
	defer p.disk.mu.Unlock()
	return p.exited
}

// running returns the current process.
func (d *Disk) running() *process {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.process
}

// perform runs f on the volume if beginOperation permits the operation.
func (p *process) perform(changes, syncs bool, f func(v *volume) error) error {
	if err := p.beginOperation(changes, syncs); err != nil {
		return err
	}
	p.disk.mu.Lock()
	defer p.disk.mu.Unlock()
	if p.exited {
		return errPowerless
	}
	return f(p.volume)
}

// create creates an empty file. Segments reserve their full size, as they do on a real file system.
func (v *volume) create(name string) (*inode, error) {
	parent, last, err := v.lookupParent("create", name)
	if err != nil {
		return nil, err
	}
	n := newFile()
	if strings.HasSuffix(name, ".segment") {
		n.reserved = simSegment
		if fill := v.beforeSegment; fill != nil {
			v.beforeSegment = nil
			fill()
		}
	}
	if v.freeBytes() < max(n.reserved, 1) {
		return nil, &fs.PathError{Op: "create", Path: name, Err: errFull}
	}
	parent.children[last] = n
	return n, nil
}

// Create implements vfs.FS.
func (p *process) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	f := &file{process: p, name: path.Base(name)}
	err := p.perform(true, false, func(v *volume) (err error) {
		f.inode, err = v.create(name)
		return err
	})
	p.failed(err)
	return handle(f, err)
}

func handle(f *file, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Open implements vfs.FS.
func (p *process) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	f := &file{process: p, name: path.Base(name)}
	return handle(f, p.perform(false, false, func(v *volume) error {
		if f.inode = v.find(name); f.inode == nil {
			return &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
		}
		return nil
	}))
}

// OpenReadWrite implements vfs.FS.
func (p *process) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	f := &file{process: p, name: path.Base(name)}
	return handle(f, p.perform(true, false, func(v *volume) (err error) {
		if f.inode = v.find(name); f.inode == nil {
			f.inode, err = v.create(name)
		}
		return err
	}))
}

// OpenDir implements vfs.FS.
func (p *process) OpenDir(name string) (vfs.File, error) { return p.Open(name) }

// Link implements vfs.FS.
func (p *process) Link(oldName, newName string) error {
	return p.perform(true, false, func(v *volume) error {
		n := v.find(oldName)
		parent, last, err := v.lookupParent("link", newName)
		switch {
		case err != nil:
			return err
		case n == nil:
			return &fs.PathError{Op: "link", Path: oldName, Err: fs.ErrNotExist}
		case parent.children[last] != nil:
			return &fs.PathError{Op: "link", Path: newName, Err: fs.ErrExist}
		}
		parent.children[last] = n
		return nil
	})
}

// Remove implements vfs.FS.
func (p *process) Remove(name string) error {
	return p.perform(true, false, func(v *volume) error {
		parent, last, err := v.lookupParent("remove", name)
		switch {
		case err != nil:
			return err
		case parent.children[last] == nil:
			return &fs.PathError{Op: "remove", Path: name, Err: fs.ErrNotExist}
		case len(parent.children[last].children) > 0:
			return &fs.PathError{Op: "remove", Path: name, Err: fs.ErrExist}
		}
		delete(parent.children, last)
		return nil
	})
}

// RemoveAll implements vfs.FS.
func (p *process) RemoveAll(name string) error {
	return p.perform(true, false, func(v *volume) error {
		if parent, last, err := v.lookupParent("remove", name); err == nil {
			delete(parent.children, last)
		}
		return nil
	})
}

// Rename implements vfs.FS.
func (p *process) Rename(oldName, newName string) error {
	return p.perform(true, false, func(v *volume) error {
		from, first, err := v.lookupParent("rename", oldName)
		if err != nil {
			return err
		}
		to, last, err := v.lookupParent("rename", newName)
		if err != nil {
			return err
		}
		n := from.children[first]
		if n == nil {
			return &fs.PathError{Op: "rename", Path: oldName, Err: fs.ErrNotExist}
		}
		delete(from.children, first)
		to.children[last] = n
		return nil
	})
}

// ReuseForWrite implements vfs.FS.
func (p *process) ReuseForWrite(oldName, newName string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := p.Remove(oldName); err != nil {
		return nil, err
	}
	return p.Create(newName, category)
}

// MkdirAll implements vfs.FS.
func (p *process) MkdirAll(name string, _ os.FileMode) error {
	return p.perform(true, false, func(v *volume) error {
		n := v.root
		for _, part := range pathElements(name) {
			child := n.children[part]
			if child == nil {
				child = newDir()
				n.children[part] = child
			}
			if !child.isDir() {
				return &fs.PathError{Op: "mkdir", Path: name, Err: fs.ErrExist}
			}
			n = child
		}
		return nil
	})
}

type lock struct {
	process *process
	name    string
}

// Close implements io.Closer.
func (l lock) Close() error {
	l.process.disk.mu.Lock()
	defer l.process.disk.mu.Unlock()
	delete(l.process.locks, l.name)
	return nil
}

// Lock implements vfs.FS. Locks are released when the process ends.
func (p *process) Lock(name string) (io.Closer, error) {
	err := p.perform(true, false, func(v *volume) error {
		if p.locks[name] {
			return &fs.PathError{Op: "lock", Path: name, Err: errors.New("it is locked")}
		}
		if v.find(name) == nil {
			if _, err := v.create(name); err != nil {
				return err
			}
		}
		p.locks[name] = true
		return nil
	})
	if err != nil {
		return nil, err
	}
	return lock{p, name}, nil
}

// List implements vfs.FS.
func (p *process) List(name string) (names []string, err error) {
	err = p.perform(false, false, func(v *volume) error {
		n := v.find(name)
		if n == nil || !n.isDir() {
			return &fs.PathError{Op: "list", Path: name, Err: fs.ErrNotExist}
		}
		for child := range n.children {
			names = append(names, child)
		}
		return nil
	})
	return names, err
}

// Stat implements vfs.FS.
func (p *process) Stat(name string) (vfs.FileInfo, error) {
	f, err := p.Open(name)
	if err != nil {
		return nil, err
	}
	return f.Stat()
}

// PathBase implements vfs.FS.
func (*process) PathBase(name string) string { return path.Base(name) }

// PathJoin implements vfs.FS.
func (*process) PathJoin(parts ...string) string { return path.Join(parts...) }

// PathDir implements vfs.FS.
func (*process) PathDir(name string) string { return path.Dir(name) }

// Unwrap implements vfs.FS.
func (*process) Unwrap() vfs.FS { return nil }

// GetDiskUsage implements vfs.FS.
func (p *process) GetDiskUsage(string) (vfs.DiskUsage, error) {
	p.disk.mu.Lock() // must not sleep, since the log calls it with a mutex held
	defer p.disk.mu.Unlock()
	free := uint64(p.volume.freeBytes())
	return vfs.DiskUsage{AvailBytes: free, TotalBytes: uint64(p.volume.capacity), UsedBytes: uint64(p.volume.capacity) - free}, nil
}

// file is an open file or directory.
type file struct {
	process *process
	inode   *inode
	name    string
	at      int64
}

// Close implements vfs.File.
func (*file) Close() error { return nil }

// Read implements vfs.File.
func (f *file) Read(b []byte) (int, error) {
	n, err := f.ReadAt(b, f.at)
	f.at += int64(n)
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// ReadAt implements vfs.File.
func (f *file) ReadAt(b []byte, offset int64) (n int, err error) {
	if strings.HasSuffix(f.name, ".segment") {
		f.process.delayRead()
	}
	err = f.process.perform(false, false, func(*volume) error {
		if n = f.inode.readAt(b, offset); n < len(b) {
			return io.EOF
		}
		return nil
	})
	return n, err
}

// Write implements vfs.File.
func (f *file) Write(b []byte) (int, error) {
	n, err := f.WriteAt(b, f.at)
	f.at += int64(n)
	return n, err
}

// WriteAt implements vfs.File.
func (f *file) WriteAt(b []byte, offset int64) (int, error) {
	err := f.process.perform(true, false, func(v *volume) error {
		if grown := f.inode.growth(offset + int64(len(b))); grown > 0 && grown > v.freeBytes() {
			return &fs.PathError{Op: "write", Path: f.name, Err: errFull}
		}
		f.inode.writeAt(b, offset)
		if v.logWritten != nil && strings.HasSuffix(f.name, ".segment") {
			close(v.logWritten)
			v.logWritten = nil
		}
		return nil
	})
	if err != nil {
		f.process.checkNotEnded(f.name)
		f.process.failed(err)
		return 0, err
	}
	return len(b), nil
}

// Preallocate implements vfs.File.
func (f *file) Preallocate(offset, length int64) error {
	return f.process.perform(true, false, func(v *volume) error {
		grown := f.inode.growth(offset + length)
		if grown > v.freeBytes() {
			return &fs.PathError{Op: "allocate", Path: f.name, Err: errFull}
		}
		if grown > 0 {
			f.inode.reserved = offset + length
		}
		return nil
	})
}

// Sync implements vfs.File. For directories, it never returns an error, because Pebble would panic and end
// the simulation. Instead, the process is ended, so that nothing it does afterwards has an effect.
func (f *file) Sync() error {
	if f.inode.isDir() {
		if err := f.process.perform(true, true, func(*volume) error {
			f.inode.sync()
			return nil
		}); err != nil {
			f.process.disk.mu.Lock()
			defer f.process.disk.mu.Unlock()
			f.process.exited = true
		}
		return nil
	}
	err := f.process.perform(true, !strings.Contains(f.name, "MANIFEST"), func(*volume) error {
		f.inode.sync()
		return nil
	})
	if err != nil {
		f.process.checkNotEnded(f.name)
	}
	f.process.failed(err)
	return err
}

// SyncData implements vfs.File.
func (f *file) SyncData() error { return f.Sync() }

// SyncRange implements directdisk.RangeSyncer.
func (f *file) SyncRange(offset, length int64) error {
	return f.process.perform(true, true, func(*volume) error {
		f.inode.syncRange(offset, offset+length)
		return nil
	})
}

// SyncTo implements vfs.File. It does nothing, since it guarantees nothing.
func (*file) SyncTo(int64) (bool, error) { return false, nil }

// Prefetch implements vfs.File.
func (*file) Prefetch(int64, int64) error { return nil }

// Fd implements vfs.File.
func (*file) Fd() uintptr { return vfs.InvalidFd }

// Stat implements vfs.File.
func (f *file) Stat() (vfs.FileInfo, error) {
	f.process.disk.mu.Lock()
	defer f.process.disk.mu.Unlock()
	return info{name: f.name, size: f.inode.size, dir: f.inode.isDir()}, nil
}

type info struct {
	name string
	size int64
	dir  bool
}

// Name implements vfs.FileInfo.
func (i info) Name() string { return i.name }

// Size implements vfs.FileInfo.
func (i info) Size() int64 { return i.size }

// IsDir implements vfs.FileInfo.
func (i info) IsDir() bool { return i.dir }

// ModTime implements vfs.FileInfo.
func (info) ModTime() time.Time { return time.Time{} }

// Sys implements vfs.FileInfo.
func (info) Sys() any { return nil }

// DeviceID implements vfs.FileInfo.
func (info) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }

// Mode implements vfs.FileInfo.
func (i info) Mode() os.FileMode {
	if i.dir {
		return os.ModeDir | 0o755
	}
	return 0o644
}
