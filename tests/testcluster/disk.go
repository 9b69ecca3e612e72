package testcluster

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// RealDisk returns the operating system's file system for an embedded node. Like a disk in memory, it
// reports no size, so that the node's health does not depend on how full this machine's disk is.
// It has no direct I/O and sets no file modes.
func RealDisk() vfs.FS { return unsizedDisk{vfs.Default} }

type unsizedDisk struct{ vfs.FS }

// GetDiskUsage implements vfs.FS.
func (unsizedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{}, vfs.ErrUnsupported
}

// RequireRoomyDisk fails a test whose processes would find their disk crowded. The test would otherwise
// time out, with no hint of the cause, while it waits for work that nodes put off on such a disk.
func RequireRoomyDisk(t testing.TB, dir string) {
	t.Helper()
	usage, err := vfs.Default.GetDiskUsage(dir)
	if err == nil && usage.AvailBytes < (usage.UsedBytes+usage.AvailBytes)/4 {
		t.Fatalf("less than a quarter of the disk of %s is free; make room, or set TMPDIR to a directory on another disk", dir)
	}
}
