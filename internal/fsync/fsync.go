// Package fsync makes directories and their entries durable, so that they survive a power failure. Syncing a file makes
// only its content durable: the file can still be lost if its directory is not synced.
package fsync

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ErrSync says that a sync failed. The state of the disk is then unknown, and a later
// sync may succeed although data was lost: do not retry.
var ErrSync = errors.New("sync failed")

// Dir makes the entries of dir durable.
func Dir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return fmt.Errorf("open directory %s: %w", dir, err)
	}
	if err := d.Sync(); err != nil {
		if isUnsupported(err) {
			err = fmt.Errorf("%w; a power failure could lose files here, so use another file system", err)
		}
		return errors.Join(fmt.Errorf("%w: directory %s: %w", ErrSync, dir, err), d.Close())
	}
	if err := d.Close(); err != nil {
		return fmt.Errorf("close directory %s: %w", dir, err)
	}
	return nil
}

// Mkdir creates dir and makes it durable. Its parent has to be durable already.
//
// The parent is synced even if dir exists: a process may have created it and been killed before the sync.
func Mkdir(fs vfs.FS, dir string, mode iofs.FileMode) error {
	if err := fs.MkdirAll(dir, mode); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	return Dir(fs, fs.PathDir(dir))
}

// MkdirAll creates dir and its parents, and makes all of them durable.
func MkdirAll(fs vfs.FS, dir string, mode iofs.FileMode) error {
	if err := fs.MkdirAll(dir, mode); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	for {
		parent := fs.PathDir(dir)
		switch err := Dir(fs, parent); {
		case errors.Is(err, iofs.ErrPermission):
			return nil // This process cannot have created anything in a directory that it may not read, nor the directories above.
		case isUnsupported(err):
			return nil // dir is mounted below a read-only image. If its own file system cannot sync, the first file fails.
		case err != nil:
			return err
		case parent == dir || parent == "." || parent == "/" || parent == "":
			return nil
		}
		dir = parent
	}
}

// isUnsupported reports whether a sync failed because the file system has none, like squashfs.
func isUnsupported(err error) bool {
	return errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EROFS) || errors.Is(err, errors.ErrUnsupported)
}
