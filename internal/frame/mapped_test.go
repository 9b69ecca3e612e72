//go:build (linux || darwin) && !race

package frame

import (
	"bytes"
	"testing"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// Memory that one class no longer needs goes to the next without being cleared.
func TestSlabChangesItsClass(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewMappedPool(16 * hugePage)
		f := p.Get(hugePage - Prefix)
		copy(f.Bytes(), bytes.Repeat([]byte{'x'}, f.Cap()))
		f.Release()
		if f = p.Get(100_000); f.Bytes()[0] != 'x' || p.Bytes() != hugePage {
			t.Errorf("the frame begins with %q, and the pool has %d bytes", f.Bytes()[0], p.Bytes())
		}
	})
}

// Small frames use the memory that large ones have left.
func TestSmallFramesInLargeSlab(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewMappedPool(16 * hugePage)
		p.Get(100_000).Release()
		frames := make([]*Frame, hugePage/MinMemory)
		for i := range frames {
			frames[i] = p.Get(1000)
		}
		for i, f := range frames {
			if p.ByHandle(f.Handle()) != f {
				t.Fatalf("the handle of frame %d finds another one", i)
			}
			f.Release()
		}
		if p.Bytes() != hugePage {
			t.Errorf("the pool has %d bytes, want one slab", p.Bytes())
		}
		if p.Trim(); p.Bytes() != 0 {
			t.Errorf("%d bytes after Trim", p.Bytes())
		}
	})
}

func TestAlternatingClassesKeepTheirSlabs(t *testing.T) {
	p := NewMappedPool(16 * hugePage)
	allocations := testing.AllocsPerRun(100, func() {
		for _, size := range []int{100_000, 1000, 5000} {
			p.Get(size).Release()
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations for three frames", allocations)
	}
}
