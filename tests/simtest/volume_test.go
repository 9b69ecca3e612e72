package simtest

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// A write that syncs itself does not sync the writes before it.
func TestSyncRange(t *testing.T) {
	f := newFile()
	sector := func(b byte) []byte { return bytes.Repeat([]byte{b}, sectorBytes) }
	f.writeAt(sector('a'), 0)
	f.sync()
	f.writeAt(sector('b'), 0)
	f.writeAt(sector('c'), sectorBytes)
	f.syncRange(sectorBytes, 2*sectorBytes)
	f.writeAt(sector('d'), 3*pageBytes)
	f.writeAt(bytes.Repeat([]byte{'e'}, pageBytes), pageBytes)
	f.syncRange(pageBytes, 2*pageBytes)

	after := f.crashed(rand.New(rand.NewPCG(1, 1)), 0, map[*inode]*inode{})
	for offset, want := range map[int64]byte{0: 'a', sectorBytes: 'c', 2 * sectorBytes: 0, pageBytes: 'e', 2*pageBytes - 1: 'e'} {
		if got := after.pages[offset/pageBytes][offset%pageBytes]; got != want {
			t.Errorf("byte %d is %q after a power failure, want %q", offset, got, want)
		}
	}
	if after.size != 2*pageBytes {
		t.Errorf("the file has %d bytes, want %d", after.size, 2*pageBytes)
	}
}
