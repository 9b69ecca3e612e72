package log

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/fsync"
)

// FS is the file system of the log. Files of a VectorFS are written with vectored I/O, others one
// buffer at a time.
type FS = vfs.FS

// A VectorFS is an FS whose files support vectored and direct I/O.
type VectorFS interface {
	FS
	// Vector returns a VectorFile for a file that this FS opened. Close either of the two.
	Vector(file vfs.File) VectorFile
}

// A VectorFile is a file with vectored writes and direct I/O. Concurrent writes must not overlap, and none may run
// during SetDirect.
type VectorFile interface {
	vfs.File
	// WriteVector writes the buffers consecutively from offset. It does not modify the slice or the
	// buffers. With direct I/O the first write may return syscall.EINVAL, having written nothing, if
	// the file system does not support it.
	WriteVector(buffers [][]byte, offset int64) error
	// WriteVectorSync is WriteVector, and the written data is durable when it returns. Earlier writes may not be. An error
	// that wraps fsync.ErrSync says that the data was written and its sync failed.
	WriteVectorSync(buffers [][]byte, offset int64) error
	// SetDirect switches direct I/O for writes and ReadAt on or off. Offsets, buffer addresses and
	// lengths must then be multiples of the returned alignment. The error wraps errors.ErrUnsupported
	// if the file system does not support direct I/O; some report this only on the first call of
	// ReadAt, as syscall.EINVAL.
	SetDirect(on bool) (alignment int, err error)
	// Shrink truncates the file to a number of bytes. The error wraps errors.ErrUnsupported if that is
	// not possible.
	Shrink(bytes int64) error
}

// plainFile implements VectorFile for file systems without vectored I/O.
type plainFile struct{ vfs.File }

// WriteVector implements VectorFile.
func (f plainFile) WriteVector(buffers [][]byte, offset int64) error {
	for _, b := range buffers {
		n, err := f.WriteAt(b, offset)
		if err != nil {
			return err
		}
		offset += int64(n)
	}
	return nil
}

// WriteVectorSync implements VectorFile.
func (f plainFile) WriteVectorSync(buffers [][]byte, offset int64) error {
	return writeThenSync(f, buffers, offset)
}

// writeThenSync implements VectorFile.WriteVectorSync with two calls.
func writeThenSync(f VectorFile, buffers [][]byte, offset int64) error {
	if err := f.WriteVector(buffers, offset); err != nil {
		return err
	}
	if err := f.SyncData(); err != nil {
		return fmt.Errorf("%w: %w", fsync.ErrSync, err)
	}
	return nil
}

// SetDirect implements VectorFile.
func (f plainFile) SetDirect(on bool) (int, error) {
	if on {
		return 1, errors.ErrUnsupported
	}
	return 1, nil
}

// Shrink implements VectorFile.
func (f plainFile) Shrink(int64) error { return errors.ErrUnsupported }

// segmentOutput is a segment file opened for writing.
type segmentOutput struct {
	VectorFile
	alignment int  // of offsets, addresses and lengths; 1 for none
	direct    bool // direct I/O is on

	writtenTo int64    // with direct I/O: writes that end up to here change no metadata
	unsynced  bool     // something was written since the last sync
	zeroing   *zeroing // nil if none is under way
}

// output prepares a file for writing, with direct I/O if configured and supported.
func (l *Log) output(file vfs.File) (*segmentOutput, error) {
	o := &segmentOutput{VectorFile: plainFile{file}, alignment: 1}
	if fs, ok := l.config.FS.(VectorFS); ok {
		o.VectorFile = fs.Vector(file)
	}
	if !l.direct.Load() {
		return o, nil
	}
	alignment, err := o.SetDirect(true)
	if err == nil && maxAlignment%alignment != 0 {
		err = fmt.Errorf("required alignment of %d bytes, records are aligned to %d: %w", alignment, maxAlignment, errors.ErrUnsupported)
	}
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return o, o.disableDirect(l, err)
	case err != nil:
		return nil, fmt.Errorf("enable direct I/O: %w", err)
	}
	o.alignment, o.direct = alignment, true
	return o, nil
}

// write writes the buffers. If the file system rejects direct I/O, it switches to the page cache.
func (o *segmentOutput) write(l *Log, buffers [][]byte, offset int64) error {
	err := o.WriteVector(buffers, offset)
	if o.direct && errors.Is(err, syscall.EINVAL) {
		if err := o.disableDirect(l, err); err != nil {
			return err
		}
		return o.WriteVector(buffers, offset)
	}
	return err
}

// disableDirect switches to the page cache for this and all later files, and logs it once.
func (o *segmentOutput) disableDirect(l *Log, cause error) error {
	if o.zeroing != nil {
		<-o.zeroing.done
	}
	if _, err := o.SetDirect(false); err != nil {
		return fmt.Errorf("disable direct I/O: %w", err)
	}
	o.alignment, o.direct = 1, false
	if l.direct.Swap(false) {
		l.config.Logger.Warn("file system does not support direct I/O: the log uses the page cache, which costs more CPU",
			"directory", l.config.Dir, "cause", cause)
	}
	return nil
}
