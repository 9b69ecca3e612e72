package log

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/stela-db/stela/internal/privatefs"
)

const (
	// maxVector is the maximum number of buffers per call: Linux's IOV_MAX.
	maxVector = 1024
	// sectorBytes is the alignment if the kernel does not report one.
	sectorBytes = 512
)

// OSFS returns the operating system's file system. New files are private to the user.
func OSFS() FS { return osFS{privatefs.New()} }

type osFS struct{ vfs.FS }

// Vector implements VectorFS.
func (osFS) Vector(file vfs.File) VectorFile {
	if file.Fd() == vfs.InvalidFd {
		return plainFile{file}
	}
	return osFile{File: file, honoursSyncFlag: honoursSyncFlag(file.Fd())}
}

type osFile struct {
	vfs.File
	honoursSyncFlag bool
}

// honoursSyncFlag reports whether direct writes with RWF_DSYNC are known to be durable. Network file systems and FUSE may ignore the
// flag.
func honoursSyncFlag(fd uintptr) bool {
	var info unix.Statfs_t
	if err := unix.Fstatfs(int(fd), &info); err != nil {
		return false
	}
	switch info.Type {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		return true
	}
	return false
}

// WriteVector implements VectorFile.
func (f osFile) WriteVector(buffers [][]byte, offset int64) error { return f.write(buffers, offset, 0) }

// WriteVectorSync implements VectorFile.
func (f osFile) WriteVectorSync(buffers [][]byte, offset int64) error {
	if !f.honoursSyncFlag {
		return writeThenSync(f, buffers, offset)
	}
	err := f.write(buffers, offset, unix.RWF_DSYNC)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM) { // an old kernel, or a sandbox
		return writeThenSync(f, buffers, offset)
	}
	return err
}

func (f osFile) write(buffers [][]byte, offset int64, flags int) error {
	for started := false; len(buffers) > 0; started = true {
		n, err := writeOnce(int(f.Fd()), buffers[:min(len(buffers), maxVector)], offset, flags)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case n <= 0 && err == nil, started && errors.Is(err, unix.EINVAL): // a partial write must not be retried without direct I/O
			return fmt.Errorf("pwritev ended at byte %d of the file: %w", offset, io.ErrShortWrite)
		case err != nil:
			return fmt.Errorf("pwritev: %w", err)
		}
		offset += int64(n)
		for n > 0 {
			if n < len(buffers[0]) {
				buffers = slices.Clone(buffers) // the caller may retry with the same slice
				buffers[0] = buffers[0][n:]
				break
			}
			n -= len(buffers[0])
			buffers = buffers[1:]
		}
	}
	return nil
}

func writeOnce(fd int, buffers [][]byte, offset int64, flags int) (int, error) {
	if flags == 0 { // works everywhere
		return unix.Pwritev(fd, buffers, offset)
	}
	return unix.Pwritev2(fd, buffers, offset, flags)
}

// IsCached implements CacheProbe.
func (f osFile) IsCached(offset int64) bool {
	_, err := unix.Preadv2(int(f.Fd()), [][]byte{make([]byte, 1)}, offset, unix.RWF_NOWAIT)
	return !errors.Is(err, unix.EAGAIN)
}

// Shrink implements VectorFile.
func (f osFile) Shrink(bytes int64) error {
	if err := unix.Ftruncate(int(f.Fd()), bytes); err != nil {
		return fmt.Errorf("ftruncate to %d bytes: %w", bytes, err)
	}
	return nil
}

// SetDirect implements VectorFile.
func (f osFile) SetDirect(on bool) (int, error) {
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	if err != nil {
		return 1, fmt.Errorf("get file flags: %w", err)
	}
	target := flags &^ unix.O_DIRECT
	if on {
		target |= unix.O_DIRECT
	}
	if target != flags {
		_, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, target)
		if on && errors.Is(err, unix.EINVAL) {
			return 1, fmt.Errorf("O_DIRECT: %w: %w", errors.ErrUnsupported, err)
		}
		if err != nil {
			return 1, fmt.Errorf("set file flags: %w", err)
		}
	}
	if !on {
		return 1, nil
	}
	return f.alignment()
}

// alignment returns the alignment that the kernel requires for direct I/O.
func (f osFile) alignment() (int, error) {
	var info unix.Statx_t
	err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &info)
	if reported := err == nil && info.Mask&unix.STATX_DIOALIGN != 0; !reported {
		return sectorBytes, nil // before Linux 6.1, or not supported by the file system
	}
	if info.Dio_offset_align == 0 || info.Dio_mem_align == 0 {
		return 1, fmt.Errorf("O_DIRECT: %w", errors.ErrUnsupported)
	}
	return int(max(info.Dio_offset_align, info.Dio_mem_align)), nil
}
