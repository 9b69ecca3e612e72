// Package crashdisk has a disk for tests that simulate a crash while a node starts.
package crashdisk

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Disk is a vfs.MemFS of which another goroutine may take a CrashClone at any time.
type Disk struct{ *vfs.MemFS }

// Lock creates the file without locking it. MemFS.Lock takes a read lock twice, and deadlocks if CrashClone
// asks for the write lock in between.
func (d Disk) Lock(name string) (io.Closer, error) {
	return d.Create(name, vfs.WriteCategoryUnspecified)
}
