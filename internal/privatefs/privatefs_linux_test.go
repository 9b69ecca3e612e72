package privatefs

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Like ramfs and some FUSE file systems, /proc reports no blocks at all.
func TestFileSystemWithoutASizeIsNotFull(t *testing.T) {
	if usage, err := New().GetDiskUsage("/proc"); !errors.Is(err, vfs.ErrUnsupported) {
		t.Errorf("got %+v and %v, which looks like a full or a broken disk", usage, err)
	}
	if usage, err := New().GetDiskUsage(t.TempDir()); err != nil || usage.TotalBytes == 0 {
		t.Errorf("an ordinary disk: %+v, %v", usage, err)
	}
}
