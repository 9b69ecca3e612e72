//go:build (linux || darwin) && !race

package frame

import (
	"bytes"
	"testing"

	"golang.org/x/sys/unix"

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

// poolWithRegions returns a pool whose system refuses to map more than some regions.
func poolWithRegions(regions int) *Pool {
	m := &mapping{mmap: func(fd int, offset int64, length, prot, flags int) ([]byte, error) {
		if regions--; regions < 0 {
			return nil, unix.ENOMEM
		}
		return unix.Mmap(fd, offset, length, prot, flags)
	}}
	return &Pool{source: m.source()}
}

func TestSlabsShareTheirMappings(t *testing.T) {
	const chunk = 8 << 20
	p := poolWithRegions(2)
	for i := range 2 * regionBytes / chunk {
		if p.TryGet(chunk-Prefix) == nil {
			t.Fatalf("two regions hold only %d frames", i)
		}
	}
}

func TestSystemWithoutMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := poolWithRegions(0)
		if f := p.TryGet(1 << 20); f != nil || p.Bytes() != 0 {
			t.Errorf("a cache has got a frame, or the pool counts %d bytes", p.Bytes())
		}
		f := p.Get(1 << 20)
		if len(f.Bytes()) != 1<<20 {
			t.Errorf("a needed frame has %d bytes", len(f.Bytes()))
		}
		f.Release()
		p.Trim()
	})
}
