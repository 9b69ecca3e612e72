// Package frame holds the memory in which record batches travel: pooled,
// reference-counted buffers that are filled once from a socket and then written
// to the log, sent to followers and served to consumers without being copied.
//
// The package does not know what the bytes mean. The layout of a frame is
//
//	0        Prefix               Prefix+n                     capacity
//	| id ... | n usable bytes     | unused up to a power of two |
//	^ Handle ^ Bytes
//
// Frames of the same size are allocated from slabs. A pool keeps slabs without used frames for reuse, up to
// its limit, and frees the others. The memory comes from the Go heap, or from the system
// (NewMappedPool): the garbage collector then ignores it and does not let the heap grow in proportion to it. Since the system clears
// memory before it gives it out again, such a pool frees only what it has not needed for a while.
//
// A frame starts at a page boundary, so Bytes is aligned for direct I/O. In a frame
// from GetWithPrefix the header before Bytes is aligned instead, since both are written together.
//
// The first bytes contain the frame's id within its pool. A slice of them, the
// Handle, can be passed through an API that takes only byte slices (the Extensions of
// a Raft log entry); Pool.ByHandle then returns the frame.
//
// Concurrency: a Pool and the reference count of a Frame may be used by any
// goroutine. The owner may write the bytes until it shares the frame;
// after that they are read-only. Using a frame after its last Release is a bug,
// and panics where it is detected.
package frame

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"sync"
	"sync/atomic"
)

const (
	// Prefix is the number of bytes before Bytes. They contain the handle, and the owner
	// of the frame may use the last HeaderRoom bytes for a header.
	Prefix = 512
	// HeaderRoom is how many bytes before Bytes the owner may write (see Frame.BytesWithPrefix).
	HeaderRoom = Prefix - handleBytes

	handleBytes = 8

	minClass = 12 // 4 KiB
	maxClass = 28 // 256 MiB

	// MinMemory is the memory of the smallest frame in bytes. Code that limits memory counts at least this much for a frame.
	MinMemory = 1 << minClass

	// MaxBytes is the largest n that Get accepts.
	MaxBytes = 1<<maxClass - Prefix
)

// A Pool allocates frames and reuses their memory. The zero value is not usable: call NewPool.
type Pool struct {
	source    source
	keepBytes int64
	total     atomic.Int64 // bytes of all slabs that have memory

	mu       sync.Mutex            // guards the fields below, and all slabs
	open     [maxClass + 1][]*slab // slabs with a free frame, by class
	slabs    []*slab               // by number
	unmapped []uint32              // numbers of slabs without memory
	idle     int64                 // bytes of slabs without used frames

	releaseScheduled bool
	leastIdle        int64 // lowest value of idle since the last releaseIdle
}

// NewPool returns a pool that keeps at most keepBytes of unused slabs for reuse;
// the garbage collector frees the others.
func NewPool(keepBytes int64) *Pool { return &Pool{keepBytes: keepBytes, source: heap()} }

// NewMappedPool is NewPool with memory from the system, which the garbage collector ignores. Large frames use huge pages of 2 MiB if the
// system has them. Memory beyond keepBytes is released once it was idle for a while. The address space is never unmapped, so this is for pools that live as long as the process.
func NewMappedPool(keepBytes int64) *Pool { return &Pool{keepBytes: keepBytes, source: mapped()} }

// NewSibling returns a separate pool with the same source of memory.
func (p *Pool) NewSibling(keepBytes int64) *Pool {
	return &Pool{keepBytes: keepBytes, source: p.source}
}

// Bytes returns the size of the pool's slabs, with used and free frames.
func (p *Pool) Bytes() int64 { return p.total.Load() }

// IdleBytes returns the size of the slabs without used frames.
func (p *Pool) IdleBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.idle
}

// A Frame is one buffer with a reference count.
type Frame struct {
	slab  *slab
	id    uint32
	refs  atomic.Int32
	mem   []byte
	start int // of the usable bytes
	size  int
}

// Get returns a frame of n usable bytes with one reference. The bytes are not cleared. Their address is a
// multiple of Prefix. n must be in [0, MaxBytes].
func (p *Pool) Get(n int) *Frame { return p.get(n, Prefix, false) }

// TryGet is Get for a cache. It returns nil if the system has no memory for the frame.
func (p *Pool) TryGet(n int) *Frame { return p.get(n, Prefix, true) }

// GetWithPrefix is like Get, but aligns BytesWithPrefix(room) instead of Bytes, so that a header of room bytes and the usable bytes
// can be written to disk together without a copy. room must be at most HeaderRoom.
func (p *Pool) GetWithPrefix(room, n int) *Frame {
	if room < 0 || room > HeaderRoom {
		panic(fmt.Sprintf("BUG: header room of %d bytes, limit %d", room, HeaderRoom))
	}
	return p.get(n, Prefix+room, false)
}

func (p *Pool) get(n, start int, optional bool) *Frame {
	if n < 0 || n > MaxBytes+Prefix-start {
		panic(fmt.Sprintf("BUG: frame of %d bytes after %d, limit %d", n, start, MaxBytes+Prefix-start))
	}
	class := max(minClass, bits.Len(uint(n+start-1)))
	f := p.allocate(class, optional)
	if f == nil {
		return nil
	}
	f.start, f.size = start, n
	binary.LittleEndian.PutUint32(f.mem, f.id)
	f.refs.Store(1)
	return f
}

// ClassSize returns the memory of a frame from Get(n) in bytes.
func ClassSize(n int) int { return 1 << max(minClass, bits.Len(uint(n+Prefix-1))) }

// ByHandle returns the frame of a handle, or nil if the handle is not from this pool.
// It adds no reference: the caller must make sure that there is one.
func (p *Pool) ByHandle(handle []byte) *Frame {
	if len(handle) != handleBytes {
		return nil
	}
	id := binary.LittleEndian.Uint32(handle)
	p.mu.Lock()
	defer p.mu.Unlock()
	number, i := id>>frameBits, id&(1<<frameBits-1)
	if int(number) >= len(p.slabs) || int(i) >= len(p.slabs[number].frames) || &p.slabs[number].frames[i].mem[0] != &handle[0] {
		return nil
	}
	return &p.slabs[number].frames[i]
}

// Bytes returns the usable bytes.
func (f *Frame) Bytes() []byte { return f.mem[f.start : f.start+f.size : f.start+f.size] }

// BytesWithPrefix returns Bytes with the n bytes before them, as one slice. n must be at most HeaderRoom.
func (f *Frame) BytesWithPrefix(n int) []byte {
	if n > HeaderRoom {
		panic(fmt.Sprintf("BUG: header room of %d bytes, limit %d", n, HeaderRoom))
	}
	return f.mem[f.start-n : f.start+f.size]
}

// Cap returns the maximum size for Resize.
func (f *Frame) Cap() int { return len(f.mem) - f.start }

// Memory returns the memory of the frame in bytes.
func (f *Frame) Memory() int { return len(f.mem) }

// Resize changes the number of usable bytes to n, at most Cap. Only the sole owner may do so.
func (f *Frame) Resize(n int) {
	if n < 0 || n > f.Cap() {
		panic(fmt.Sprintf("BUG: frame resized to %d bytes, capacity %d", n, f.Cap()))
	}
	f.size = n
}

// TryGrow resizes a frame from GetWithPrefix(room, …) to n bytes, if they fit and the caller has the only reference.
func (f *Frame) TryGrow(room, n int) bool {
	if f.start != Prefix+room || n > f.Cap() || f.refs.Load() != 1 {
		return false
	}
	f.size = n
	return true
}

// Handle returns the bytes with which Pool.ByHandle finds this frame. They must not be changed.
func (f *Frame) Handle() []byte { return f.mem[:handleBytes:handleBytes] }

// Retain adds a reference.
func (f *Frame) Retain() {
	if f.refs.Add(1) <= 1 {
		panic("BUG: a released frame was retained")
	}
}

// Release drops a reference; the last one returns the frame to its pool.
func (f *Frame) Release() {
	switch n := f.refs.Add(-1); {
	case n > 0:
		return
	case n < 0:
		panic("BUG: a frame was released more often than retained")
	}
	f.slab.pool.put(f)
}
