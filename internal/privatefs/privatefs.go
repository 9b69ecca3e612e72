// Package privatefs is the file system of nodes and services. It is separate from package private
// so that clients, which read certificates, do not depend on Pebble.
package privatefs

import (
	"fmt"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/private"
)

// New returns the operating system's file system, on which everything that is created is private.
// Existing files and directories keep their modes.
func New() vfs.FS { return privateFS{vfs.Default} }

// privateFS changes the mode of a new file before anything is written to it, because vfs cannot be
// told which mode to create it with.
type privateFS struct{ vfs.FS }

// restrict ignores errors, since some file systems have no modes.
func restrict(name string) { _ = os.Chmod(name, private.FileMode) }

// Create implements vfs.FS.
func (p privateFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := p.FS.Create(name, category)
	if err == nil {
		restrict(name)
	}
	return file, err
}

// OpenReadWrite implements vfs.FS.
func (p privateFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	if _, err := os.Stat(name); err != nil {
		defer restrict(name)
	}
	return p.FS.OpenReadWrite(name, category, options...)
}

// Lock implements vfs.FS.
func (p privateFS) Lock(name string) (io.Closer, error) {
	if _, err := os.Stat(name); err != nil {
		defer restrict(name)
	}
	return p.FS.Lock(name)
}

// MkdirAll implements vfs.FS.
func (p privateFS) MkdirAll(dir string, mode os.FileMode) error {
	return p.FS.MkdirAll(dir, mode&private.DirMode)
}

// GetDiskUsage implements vfs.FS. A file system without a size, such as ramfs, reports no free bytes
// although it is not full. Pebble treats any error but its own ErrUnsupported as a failure of the disk.
func (p privateFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := p.FS.GetDiskUsage(path)
	if err == nil && usage.TotalBytes == 0 {
		err = fmt.Errorf("the file system of %s has no size: %w", path, vfs.ErrUnsupported)
	}
	return usage, err
}

// Unwrap implements vfs.FS.
func (p privateFS) Unwrap() vfs.FS { return p.FS }
