package frame

import (
	"math"
	"slices"
	"time"
)

const (
	// Frames of largeClass and above are in slabs of source.largeSlab bytes or more.
	largeClass = 16 // 64 KiB
	// smallSlab is the size of a new slab for smaller frames.
	smallSlab = 256 << 10
	// frameBits is how many bits of a frame's id are its index in the slab. The others are the slab's number. A huge page
	// has room for 512 of the smallest frames.
	frameBits = 9
)

// A slab is memory that is divided into frames of one size. The pool's mutex guards it.
type slab struct {
	pool   *Pool
	number uint32
	class  int
	mem    []byte // nil if it has none
	frames []Frame
	free   []*Frame
	at     int // index in pool.open[class]; -1 if no frame is free
}

// A source allocates the memory of slabs.
type source struct {
	largeSlab    int                               // size of a slab for large frames; a larger frame has a slab of its own
	get          func(size int, large bool) []byte // nil if there is no memory
	release      func(mem []byte)
	releaseDelay time.Duration // for how long idle memory beyond keepBytes is kept; 0: it is released at once
}

// heap allocates memory from the Go heap.
func heap() source {
	return source{
		largeSlab: 1 << largeClass,
		get:       func(size int, _ bool) []byte { return make([]byte, size) },
		release:   func([]byte) {},
	}
}

// slabBytes returns the size of a slab for frames of a class.
func (p *Pool) slabBytes(class int) int {
	if class < largeClass {
		return smallSlab
	}
	return max(p.source.largeSlab, 1<<class)
}

// allocate returns a free frame of the class. If the source has no memory, it returns nil for an optional frame.
// Other frames then come from the Go heap, whose runtime ends the process if it has no memory either.
func (p *Pool) allocate(class int, optional bool) *Frame {
	p.mu.Lock()
	if len(p.open[class]) == 0 && !p.reuseIdleSlab(class) {
		size := p.slabBytes(class)
		unused := p.detachIdle(min(int64(size), p.idle-p.keepBytes)) // of other classes, so that the total does not grow
		p.mu.Unlock()                                                // The allocation may take long.
		for _, mem := range unused {
			p.source.release(mem)
		}
		mem := p.source.get(size, class >= largeClass)
		if mem == nil && optional {
			return nil
		}
		if mem == nil {
			mem = make([]byte, size)
		}
		p.total.Add(int64(size))
		p.mu.Lock()
		p.splitSlab(class, mem)
	}
	defer p.mu.Unlock()
	s := p.open[class][len(p.open[class])-1]
	if len(s.free) == len(s.frames) {
		p.idle -= int64(len(s.mem))
		p.leastIdle = min(p.leastIdle, p.idle)
	}
	f := s.free[len(s.free)-1]
	s.free = s.free[:len(s.free)-1]
	if len(s.free) == 0 {
		p.close(s)
	}
	return f
}

// reuseIdleSlab gives a class an unused slab of another one, if there is one of the right size. A small class may also take a
// large one's slab. The sizes of entries drift between classes all the time, and new memory must first be cleared by the system: for small
// entries, with a page fault for each. p.mu is held.
func (p *Pool) reuseIdleSlab(class int) bool {
	if p.idle == 0 {
		return false
	}
	size := p.slabBytes(class)
	largest := max(size, p.source.largeSlab)
	for other, open := range p.open {
		if other < largeClass && len(open) == 1 { // two classes would take it from each other, and split it each time
			continue
		}
		for _, s := range open {
			if size <= len(s.mem) && len(s.mem) <= largest && len(s.free) == len(s.frames) {
				mem := p.detachMemory(s)
				p.idle -= int64(len(mem))
				p.total.Add(int64(len(mem)))
				p.splitSlab(class, mem)
				return true
			}
		}
	}
	return false
}

// splitSlab adds a slab of free frames. p.mu is held.
func (p *Pool) splitSlab(class int, mem []byte) {
	var s *slab
	if n := len(p.unmapped); n > 0 {
		s = p.slabs[p.unmapped[n-1]]
		p.unmapped = p.unmapped[:n-1]
	} else {
		s = &slab{pool: p, number: uint32(len(p.slabs))}
		p.slabs = append(p.slabs, s)
	}
	size := 1 << class
	s.class, s.mem = class, mem
	s.frames = make([]Frame, len(mem)/size)
	s.free = make([]*Frame, 0, len(s.frames))
	for i := range s.frames {
		f := &s.frames[i]
		f.slab, f.id = s, s.number<<frameBits|uint32(i)
		f.mem = mem[i*size : (i+1)*size : (i+1)*size]
		s.free = append(s.free, f)
	}
	s.at = len(p.open[class])
	p.open[class] = append(p.open[class], s)
	p.idle += int64(len(mem))
}

// close removes a slab from p.open. p.mu is held.
func (p *Pool) close(s *slab) {
	open := p.open[s.class]
	last := open[len(open)-1]
	open[s.at], last.at = last, s.at
	open[len(open)-1] = nil
	p.open[s.class] = open[:len(open)-1]
	s.at = -1
}

// put frees a frame. If no frame of its slab is used any more and the pool has enough idle memory, the slab's memory is released: at once,
// or when nothing has needed it for releaseDelay.
func (p *Pool) put(f *Frame) {
	p.mu.Lock()
	s := f.slab
	if s.at < 0 {
		s.at = len(p.open[s.class])
		p.open[s.class] = append(p.open[s.class], s)
	}
	s.free = append(s.free, f)
	if len(s.free) < len(s.frames) {
		p.mu.Unlock()
		return
	}
	size := int64(len(s.mem))
	if p.idle+size <= p.keepBytes || p.source.releaseDelay > 0 {
		if p.idle += size; p.idle > p.keepBytes && !p.releaseScheduled {
			p.releaseScheduled, p.leastIdle = true, p.idle
			time.AfterFunc(p.source.releaseDelay, p.releaseIdle)
		}
		p.mu.Unlock()
		return
	}
	mem := p.detachMemory(s)
	p.mu.Unlock()
	p.source.release(mem)
}

// releaseIdle releases what was idle since the last time, except for keepBytes.
func (p *Pool) releaseIdle() {
	p.mu.Lock()
	excess := p.leastIdle - p.keepBytes
	unused := p.detachIdle(excess)
	p.leastIdle = p.idle
	if p.releaseScheduled = p.idle > p.keepBytes; p.releaseScheduled {
		time.AfterFunc(p.source.releaseDelay, p.releaseIdle)
	}
	p.mu.Unlock()
	for _, mem := range unused {
		p.source.release(mem)
	}
}

// detachIdle detaches slabs without used frames until they have that many bytes, and returns their memory. p.mu is held.
func (p *Pool) detachIdle(bytes int64) [][]byte {
	var unused [][]byte
	for class := range p.open {
		for _, s := range slices.Backward(p.open[class]) { // Removing a slab moves only slabs that were already visited.
			if bytes <= 0 {
				return unused
			}
			if len(s.free) == len(s.frames) {
				size := int64(len(s.mem))
				p.idle, bytes = p.idle-size, bytes-size
				unused = append(unused, p.detachMemory(s))
			}
		}
	}
	return unused
}

// detachMemory removes a slab's memory and returns it. The caller releases it. p.mu is held.
func (p *Pool) detachMemory(s *slab) []byte {
	mem := s.mem
	p.close(s)
	s.mem, s.frames, s.free = nil, nil, nil
	p.unmapped = append(p.unmapped, s.number)
	p.total.Add(-int64(len(mem)))
	return mem
}

// Trim releases the memory of all slabs without used frames.
func (p *Pool) Trim() {
	p.mu.Lock()
	unused := p.detachIdle(math.MaxInt64)
	p.leastIdle = 0
	p.mu.Unlock()
	for _, mem := range unused {
		p.source.release(mem)
	}
}
