// Package fulldisk is a file system for tests on a disk of limited size.
//
// Preallocated space counts as used, as with fallocate(2). A write to a full disk writes as much as
// fits and fails with ENOSPC. All methods may be called by any goroutine.
package fulldisk

import (
	"fmt"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Disk is the file system FS on a disk of limited size.
type Disk struct {
	vfs.FS

	mu           sync.Mutex // guards the fields below
	total        int64
	foreignBytes int64 // used by other programs
	files        map[string]*fileSize
}

// fileSize is how much of the disk a file uses.
type fileSize struct{ bytes int64 }

// New returns a disk of total bytes.
func New(fs vfs.FS, total int64) *Disk {
	return &Disk{FS: fs, total: total, files: map[string]*fileSize{}}
}

// Fill simulates that other programs use the disk until only so many bytes are free. If free is negative they use nothing.
func (d *Disk) Fill(free int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foreignBytes = 0
	if free >= 0 {
		d.foreignBytes = max(0, d.free()-free)
	}
}

// Free returns how many bytes are free.
func (d *Disk) Free() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.free()
}

func (d *Disk) free() int64 {
	left := d.total - d.foreignBytes
	for _, x := range d.files {
		left -= x.bytes
	}
	return left
}

// grow allocates space for a file up to the offset end, as far as the disk has it, and returns the offset up to which there is space.
func (d *Disk) grow(x *fileSize, end int64) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if end > x.bytes {
		x.bytes += min(end-x.bytes, max(0, d.free()))
	}
	return min(end, x.bytes)
}

func (d *Disk) open(name string, empty bool) *fileSize {
	d.mu.Lock()
	defer d.mu.Unlock()
	x := d.files[name]
	if x == nil || empty {
		x = &fileSize{}
		d.files[name] = x
	}
	return x
}

// Create implements vfs.FS. It fails on a full disk, since a directory entry needs space too.
func (d *Disk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if d.Free() <= 0 {
		return nil, fmt.Errorf("create %s: %w", name, syscall.ENOSPC)
	}
	f, err := d.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return &file{File: f, disk: d, extent: d.open(name, true)}, nil
}

// OpenReadWrite implements vfs.FS.
func (d *Disk) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	if _, err := d.Stat(name); err != nil && d.Free() <= 0 {
		return nil, fmt.Errorf("create %s: %w", name, syscall.ENOSPC)
	}
	f, err := d.FS.OpenReadWrite(name, category, options...)
	if err != nil {
		return nil, err
	}
	return &file{File: f, disk: d, extent: d.open(name, false)}, nil
}

// Remove implements vfs.FS.
func (d *Disk) Remove(name string) error {
	err := d.FS.Remove(name)
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.files, name)
	}
	return err
}

// RemoveAll implements vfs.FS.
func (d *Disk) RemoveAll(name string) error {
	err := d.FS.RemoveAll(name)
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		for other := range d.files {
			if other == name || strings.HasPrefix(other, name+"/") {
				delete(d.files, other)
			}
		}
	}
	return err
}

// Rename implements vfs.FS.
func (d *Disk) Rename(before, name string) error {
	err := d.FS.Rename(before, name)
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		if x := d.files[before]; x != nil {
			d.files[name] = x
			delete(d.files, before)
		}
	}
	return err
}

// GetDiskUsage implements vfs.FS.
func (d *Disk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free := max(0, d.Free())
	return vfs.DiskUsage{AvailBytes: uint64(free), TotalBytes: uint64(d.total), UsedBytes: uint64(d.total - free)}, nil
}

type file struct {
	vfs.File
	disk   *Disk
	extent *fileSize
	at     int64 // offset of the next Write
}

// Preallocate implements vfs.File.
func (f *file) Preallocate(offset, length int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if wanted := offset + length - f.extent.bytes; wanted > max(0, f.disk.free()) {
		return syscall.ENOSPC
	}
	f.extent.bytes = max(f.extent.bytes, offset+length)
	return nil
}

// Write implements vfs.File.
func (f *file) Write(b []byte) (int, error) {
	room := f.disk.grow(f.extent, f.at+int64(len(b))) - f.at
	n, err := f.File.Write(b[:room])
	f.at += int64(n)
	if err == nil && n < len(b) {
		err = syscall.ENOSPC
	}
	return n, err
}

// WriteAt implements vfs.File.
func (f *file) WriteAt(b []byte, offset int64) (int, error) {
	room := max(0, f.disk.grow(f.extent, offset+int64(len(b)))-offset)
	n, err := f.File.WriteAt(b[:room], offset)
	if err == nil && n < len(b) {
		err = syscall.ENOSPC
	}
	return n, err
}
