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
	seed maphash.Seed

	mu     sync.Mutex // guards byHash and the senders of each flush
	byHash map[uint64]*sharedFlush
}

type sharedFlush struct {
	bytes   []byte
	hash    uint64
	release func() // frees its memory, when senders is 0
	senders int
}

// join returns the shared copy of a flush. A new copy takes over its memory from room.
func (f *flushes) join(flush []byte, room *budget.Reservation) *sharedFlush {
	hash := maphash.Bytes(f.seed, flush)
	f.mu.Lock()
	defer f.mu.Unlock()
	if shared := f.byHash[hash]; shared != nil && bytes.Equal(shared.bytes, flush) {
		shared.senders++
		return shared
	}
	f.byHash[hash] = &sharedFlush{bytes: flush, hash: hash, release: room.Keep(len(flush)), senders: 1}
	return f.byHash[hash]
}

func (f *flushes) leave(shared *sharedFlush) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if shared.senders--; shared.senders == 0 {
		delete(f.byHash, shared.hash)
		shared.release()
	}
}
