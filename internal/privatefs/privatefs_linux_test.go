package privatefs

import "testing"

// Like ramfs and some FUSE file systems, /proc reports no blocks at all.
func TestFileSystemWithoutASizeIsNotFull(t *testing.T) {
	if usage, err := New().GetDiskUsage("/proc"); err == nil {
		t.Errorf("got %+v, which looks like a full disk", usage)
	}
	if usage, err := New().GetDiskUsage(t.TempDir()); err != nil || usage.TotalBytes == 0 {
		t.Errorf("an ordinary disk: %+v, %v", usage, err)
	}
}
