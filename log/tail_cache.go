package log

import (
	"math"
	"sync"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// unappliedDivisor is the fraction of the limit for footers of entries that were evicted before they were
// applied.
const unappliedDivisor = 4

// tailCache caches the newest entries of all shards for followers, consumers and the state machines. Its size is
// limited, but entries that are not durable are never evicted, since they cannot be read from disk.
type tailCache struct {
	limit int64

	mu             sync.Mutex // guards the fields below
	bytes          int64      // memory of the frames in order
	entries        map[record.Position]tailEntry
	order          []tailRef // oldest first, from index head on
	head           int
	lastFrame      *frame.Frame // of the last element of order
	unappliedTails map[record.Shard][]unappliedRef
	unappliedBytes int64
}

type tailEntry struct {
	payload []byte       // nil if evicted
	frame   *frame.Frame // holds payload; nil if evicted
	tail    []byte       // the footer of an evicted entry that is not applied yet
}

type tailRef struct {
	position  record.Position
	shard     *Shard
	index     record.Index
	tailBytes uint32
	memory    int64 // of the frame, if this is the first element that uses it
}

type unappliedRef struct {
	index    record.Index
	position record.Position
}

func newTailCache(limit int64) *tailCache {
	return &tailCache{limit: limit, entries: map[record.Position]tailEntry{}, unappliedTails: map[record.Shard][]unappliedRef{}}
}

// add caches queued records and retains their frames. durable is the log's durable position.
// It returns the memory that they add.
func (t *tailCache) add(items []queuedRecord, durable record.Position) (memory int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range items {
		it := &items[i]
		if it.frame == nil {
			continue
		}
		ref := tailRef{position: it.header.Position, shard: it.shard, index: it.header.Index, tailBytes: it.header.TailBytes}
		if it.frame != t.lastFrame || t.head == len(t.order) {
			t.lastFrame = it.frame
			ref.memory = int64(it.frame.Memory())
			memory += ref.memory
		}
		it.frame.Retain()
		t.entries[ref.position] = tailEntry{payload: it.data[segment.HeaderBytes:], frame: it.frame}
		t.order = append(t.order, ref)
	}
	t.bytes += memory
	t.evictLocked(durable)
	return memory
}

// evictDurable evicts durable entries until the cache is within its limit.
func (t *tailCache) evictDurable(durable record.Position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.evictLocked(durable)
}

// evictLocked is evictDurable with t.mu held.
func (t *tailCache) evictLocked(durable record.Position) {
	for t.bytes > t.limit && t.head < len(t.order) && t.order[t.head].position < durable {
		t.evict(&t.order[t.head])
		t.order[t.head] = tailRef{}
		t.head++
	}
	if t.head > 1024 && t.head*2 > len(t.order) {
		n := copy(t.order, t.order[t.head:])
		clear(t.order[n:])
		t.order, t.head = t.order[:n], 0
	}
}

func (t *tailCache) evict(ref *tailRef) {
	e := t.entries[ref.position]
	t.bytes -= ref.memory
	if e.frame == nil { // It was purged.
		return
	}
	if ref.index > record.Index(ref.shard.applied.Load()) && t.unappliedBytes+int64(ref.tailBytes) <= t.limit/unappliedDivisor {
		retained := append([]byte(nil), e.payload[len(e.payload)-int(ref.tailBytes):]...)
		t.entries[ref.position] = tailEntry{tail: retained}
		t.unappliedTails[ref.shard.number] = append(t.unappliedTails[ref.shard.number], unappliedRef{index: ref.index, position: ref.position})
		t.unappliedBytes += int64(len(retained))
	} else {
		delete(t.entries, ref.position)
	}
	e.frame.Release()
}

// remove drops a durable entry out of order. Its memory counts until its turn for eviction.
func (t *tailCache) remove(position record.Position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[position]; e.frame != nil {
		delete(t.entries, position)
		e.frame.Release()
	}
}

// get returns an entry's payload and its frame, which the caller releases, or false.
func (t *tailCache) get(position record.Position) ([]byte, *frame.Frame, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, ok := t.entries[position]
	if !ok || e.frame == nil {
		return nil, nil, false
	}
	e.frame.Retain()
	return e.payload, e.frame, true
}

// startPosition returns the position of the oldest cached entry. Everything after it is in memory.
func (t *tailCache) startPosition() record.Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.head == len(t.order) {
		return math.MaxInt64
	}
	return t.order[t.head].position
}

// getTail returns the cached footer of an evicted entry, or false.
func (t *tailCache) getTail(position record.Position) ([]byte, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, ok := t.entries[position]
	return e.tail, ok && e.frame == nil
}

// applied drops the cached footers of a shard's entries up to index.
func (t *tailCache) applied(shard record.Shard, index record.Index) {
	t.mu.Lock()
	defer t.mu.Unlock()
	refs := t.unappliedTails[shard]
	n := 0
	for n < len(refs) && refs[n].index <= index {
		t.unappliedBytes -= int64(len(t.entries[refs[n].position].tail))
		delete(t.entries, refs[n].position)
		n++
	}
	if n > 0 {
		t.unappliedTails[shard] = append(refs[:0], refs[n:]...)
	}
}

// memory returns the size of the cached frames and footers.
func (t *tailCache) memory() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.bytes + t.unappliedBytes
}

// close releases all frames.
func (t *tailCache) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ref := range t.order[t.head:] {
		if e := t.entries[ref.position]; e.frame != nil {
			e.frame.Release()
		}
	}
	t.entries, t.order, t.head, t.bytes, t.unappliedBytes = map[record.Position]tailEntry{}, nil, 0, 0, 0
	t.unappliedTails, t.lastFrame = map[record.Shard][]unappliedRef{}, nil
}
