//go:build (linux || darwin) && !race

package frame

import (
	"reflect"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// hugePage is the size of a huge page. With 512 times fewer pages, address translation and the pinning of pages for direct I/O are
// cheaper.
const hugePage = 2 << 20

// regionBytes is how much address space is mapped at once. Linux allows a process 65,530 mappings by default,
// which a large cache would use up if each slab had its own.
const regionBytes = 64 << 20

// releaseDelay bridges the pauses of a load that comes in waves.
const releaseDelay = 2 * time.Second

// mapped allocates memory from the system. Under the race detector, which watches only the Go heap, mapped_other.go replaces it.
func mapped() source {
	return (&mapping{mmap: unix.Mmap}).source()
}

func (m *mapping) source() source {
	m.freeSlabs = map[int][][]byte{}
	return source{largeSlab: hugePage, get: m.get, release: m.release, releaseDelay: releaseDelay}
}

// A mapping returns the pages of freed slabs to the system but keeps their addresses mapped, so that a read after the free, which is a
// bug, returns zeros instead of crashing the process.
type mapping struct {
	mmap func(fd int, offset int64, length, prot, flags int) ([]byte, error)

	mu           sync.Mutex       // guards the fields below
	freeSlabs    map[int][][]byte // by size
	small, large []byte           // what the newest region for each kind of slab has left
}

// get returns memory, or nil if the system has none. If large is set it is aligned to hugePage.
func (m *mapping) get(size int, large bool) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	if list := m.freeSlabs[size]; len(list) > 0 {
		m.freeSlabs[size] = list[:len(list)-1]
		return list[len(list)-1]
	}
	rest := &m.small
	if large {
		rest = &m.large
	}
	if len(*rest) < size {
		region, err := m.mmap(-1, 0, max(size, regionBytes)+hugePage, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
		if err != nil {
			return nil
		}
		if large {
			wantHugePages(region) // Advice for only a part would split the mapping.
		}
		*rest = region[-reflect.ValueOf(region).Pointer()&(hugePage-1):]
	}
	mem := (*rest)[:size:size]
	*rest = (*rest)[size:]
	return mem
}

// release returns the pages to the system.
func (m *mapping) release(mem []byte) {
	_ = unix.Madvise(mem, unix.MADV_DONTNEED) // If it fails the pages stay, and are reused.
	m.mu.Lock()
	defer m.mu.Unlock()
	m.freeSlabs[len(mem)] = append(m.freeSlabs[len(mem)], mem)
}
