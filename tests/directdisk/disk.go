// Package directdisk is a file system for tests that supports vectored writes and direct I/O. As with O_DIRECT
// (open(2)), direct writes must be aligned to sectors.
//
// It passes all writes to the underlying file system, which decides what is durable and what fails. A misaligned
// buffer is an error and is not written.
package directdisk

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/log"
)

// sectorBytes is what a direct write must be aligned to.
const sectorBytes = 512

var errMisaligned = errors.New("misaligned write past the page cache")

// Disk is the file system FS with files that are a log.VectorFile.
type Disk struct{ vfs.FS }

// Vector implements log.VectorFS.
func (d *Disk) Vector(f vfs.File) log.VectorFile { return &file{File: f} }

type file struct {
	vfs.File
	direct bool
}

// SetDirect implements log.VectorFile.
func (f *file) SetDirect(on bool) (int, error) {
	f.direct = on
	return sectorBytes, nil
}

// WriteVector implements log.VectorFile.
func (f *file) WriteVector(buffers [][]byte, offset int64) error {
	for i, b := range buffers {
		if f.direct && (offset%sectorBytes != 0 || len(b) == 0 || len(b)%sectorBytes != 0 || reflect.ValueOf(b).Pointer()%sectorBytes != 0) {
			return fmt.Errorf("buffer %d of %d bytes for offset %d: %w", i, len(b), offset, errMisaligned)
		}
		n, err := f.WriteAt(b, offset)
		if err != nil {
			return err
		}
		offset += int64(n)
	}
	return nil
}

// A RangeSyncer is a file that can sync a part of itself, as RWF_DSYNC does (pwritev2(2)). What was written elsewhere stays unsynced.
type RangeSyncer interface {
	SyncRange(offset, length int64) error
}

// WriteVectorSync implements log.VectorFile.
func (f *file) WriteVectorSync(buffers [][]byte, offset int64) error {
	if err := f.WriteVector(buffers, offset); err != nil {
		return err
	}
	sync := f.SyncData
	if ranged, ok := f.File.(RangeSyncer); ok {
		length := 0
		for _, b := range buffers {
			length += len(b)
		}
		sync = func() error { return ranged.SyncRange(offset, int64(length)) }
	}
	if err := sync(); err != nil {
		return fmt.Errorf("%w: %w", fsync.ErrSync, err)
	}
	return nil
}

// Shrink implements log.VectorFile.
func (f *file) Shrink(int64) error { return errors.ErrUnsupported }
