package httpapi

import (
	"bytes"
	"hash/maphash"
	"sync"

	"github.com/stela-db/stela/internal/budget"
)

// flushes are the large flushes that are being sent. Subscribers that send the same bytes share one
// copy, so any number of them can stall at an event without taking memory from the others.
type flushes struct {
	memory *budget.Budget
	seed   maphash.Seed

	mu     sync.Mutex // guards byHash and the senders of each flush
	byHash map[uint64]*sharedFlush
}

type sharedFlush struct {
	bytes   []byte
	hash    uint64
	held    int64 // of the memory, until senders is 0
	senders int
}

// join returns the shared copy of a flush, or nil if there is no memory for one. A new copy needs that
// many bytes, and takes over those that the caller has reserved if they suffice.
func (f *flushes) join(flush []byte, needed int64, reserved *int64) *sharedFlush {
	hash := maphash.Bytes(f.seed, flush)
	f.mu.Lock()
	defer f.mu.Unlock()
	switch shared := f.byHash[hash]; {
	case shared != nil && bytes.Equal(shared.bytes, flush):
		shared.senders++
		return shared
	case *reserved >= needed:
		*reserved -= needed
	case !f.memory.TryAcquire(needed):
		return nil
	}
	f.byHash[hash] = &sharedFlush{bytes: flush, hash: hash, held: needed, senders: 1}
	return f.byHash[hash]
}

func (f *flushes) leave(shared *sharedFlush) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if shared.senders--; shared.senders == 0 {
		delete(f.byHash, shared.hash)
		f.memory.Release(shared.held)
	}
}
