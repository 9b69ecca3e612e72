package state

import "github.com/cockroachdb/pebble/v2/vfs"

// MemoryFS returns a new, empty file system in memory.
func MemoryFS() FS { return vfs.NewMem() }
