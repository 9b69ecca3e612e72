package segment

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/fsync"
)

// mismatchf formats a mismatch; "|" separates the expected from the actual value.
func mismatchf(format string, args ...any) error {
	wanted, found, _ := strings.Cut(fmt.Sprintf(format, args...), "|")
	return &mismatch{wanted: wanted, found: found}
}

// corrupt turns a mismatch into a *CorruptError with its location and returns other errors unchanged.
func corrupt(file string, offset int64, err error) error {
	if m, ok := errors.AsType[*mismatch](err); ok {
		return &CorruptError{File: file, Offset: offset, Expected: m.wanted, Actual: m.found}
	}
	return err
}

// Prepare creates a segment file, preallocates size bytes of zeros and opens it for writing. File and
// directory entry are durable when it returns. An existing file must contain only zeros; the caller
// ensures that. After an error that wraps fsync.ErrSync, do not retry.
func Prepare(fs vfs.FS, dir string, number, size int64) (vfs.File, error) {
	name := fs.PathJoin(dir, Name(number))
	file, err := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("create segment %s: %w", name, err)
	}
	if err := preallocate(file, size); err != nil && !CannotPreallocate(err) { // The file then grows as it is written.
		return nil, errors.Join(fmt.Errorf("reserve %d bytes for segment %s: %w", size, name, err), file.Close())
	}
	if err := file.Sync(); err != nil {
		return nil, errors.Join(fmt.Errorf("%w: segment %s: %w", fsync.ErrSync, name, err), file.Close())
	}
	if err := fsync.Dir(fs, dir); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// CannotPreallocate reports whether an error says that the file system or a sandbox has no fallocate.
func CannotPreallocate(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EPERM)
}

// readAvailable fills b from offset, up to the end of the file.
func readAvailable(source io.ReaderAt, b []byte, offset int64) (int, error) {
	n, err := source.ReadAt(b, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}
