package kafka

import (
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

const (
	// sharedFrameBytes is the size of the frames that small batches of a request share. A frame stays in memory as long as any of its
	// batches, so a larger one would hold more for a single batch that waits.
	sharedFrameBytes = 16<<10 - frame.Prefix
	// maxSharedBatch is the size up to which batches share a frame.
	maxSharedBatch = 4 << 10
)

// batchMemory gives the batches of a request their memory. Requests to many partitions have many small batches, and even the
// smallest frame takes 4 KiB.
type batchMemory struct {
	shared *frame.Frame // nil: there is none. One reference is held for further batches.
	used   int          // bytes of shared
}

// cost returns how much memory get allocates for a batch. left is the size of the rest of the request, with the batch.
func (m *batchMemory) cost(size, left int) int64 {
	switch {
	case m.fits(size):
		return 0
	case isShared(size, left):
		return int64(frame.ClassSize(min(left, sharedFrameBytes)))
	}
	return int64(max(size, frame.MinMemory))
}

// get returns memory for a batch and a reference to the frame that holds it.
func (m *batchMemory) get(pool *frame.Pool, size, left int) ([]byte, *frame.Frame) {
	if !m.fits(size) {
		if !isShared(size, left) {
			f := pool.GetWithPrefix(broker.BatchRoom, size)
			return f.Bytes(), f
		}
		m.release()
		m.shared = pool.Get(min(left, sharedFrameBytes))
	}
	m.shared.Retain()
	from := m.used
	m.used += size
	return m.shared.Bytes()[from:m.used:m.used], m.shared
}

// fits reports whether the present shared frame has room for a batch.
func (m *batchMemory) fits(size int) bool {
	return m.shared != nil && size <= len(m.shared.Bytes())-m.used
}

// isShared reports whether a batch gets a new frame that others can share.
func isShared(size, left int) bool { return size <= maxSharedBatch && left >= 2*size }

// release ends the sharing of the present frame. Its batches keep their references.
func (m *batchMemory) release() {
	if m.shared != nil {
		m.shared.Release()
	}
	m.shared, m.used = nil, 0
}
