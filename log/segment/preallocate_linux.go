package segment

import (
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// seekData is lseek's SEEK_DATA.
const seekData = 3

// preallocate reserves disk blocks and sets the file's size, so that later data syncs need not write
// metadata.
func preallocate(file vfs.File, size int64) error {
	descriptor := file.Fd()
	if descriptor == vfs.InvalidFd {
		return file.Preallocate(0, size)
	}
	info, err := file.Stat()
	if err != nil {
		return err
	}
	for {
		err := unix.Fallocate(int(descriptor), 0, 0, size)
		switch {
		case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT): // part of the free space may belong to the file now
			return errors.Join(err, unix.Ftruncate(int(descriptor), info.Size()))
		case errors.Is(err, unix.EINTR):
		default:
			return err
		}
	}
}

// nextData returns the start of the next written data at or after offset, skipping reserved blocks that
// were never written and read as zeros. It returns offset if the file system cannot tell, and size if
// there is none.
func nextData(source io.ReaderAt, offset, size int64) int64 {
	file, ok := source.(interface{ Fd() uintptr })
	if !ok || file.Fd() == vfs.InvalidFd {
		return offset
	}
	found, err := unix.Seek(int(file.Fd()), offset, seekData)
	switch {
	case errors.Is(err, unix.ENXIO):
		return size
	case err != nil:
		return offset
	}
	return min(max(found, offset), size)
}
