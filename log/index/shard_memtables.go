package index

import (
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/log/record"
)

// shardMemtables holds the committed changes of one shard that are not in Pebble yet. Each shard
// has its own lock, so state machines and readers of different shards never wait for each other.
type shardMemtables struct {
	mu       sync.RWMutex // guards active and flushing; not held during writes to Pebble
	active   *memtable    // nil until a change is committed
	flushing *memtable    // being written to Pebble, or nil
	next     memtableSeed // what the next active memtable starts from

	hasRows atomic.Bool // in the memtables or in Pebble
	_       [64]byte    // keeps the locks of neighbouring shards in different cache lines
}

// apply adds a batch to the active memtable and returns by how many bytes that has grown.
func (s *shardMemtables) apply(b *Batch) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active == nil {
		s.active = newMemtable(s.next)
	}
	before := s.active.bytes
	b.applyTo(s.active)
	return s.active.bytes - before
}

// rotate moves the active memtable to flushing, which must be nil, and returns it.
func (s *shardMemtables) rotate() *memtable {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active != nil {
		s.flushing, s.active, s.next = s.active, nil, s.active.successor()
	}
	return s.flushing
}

func (s *shardMemtables) finishFlush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushing = nil
}

// tables returns the memtables, oldest first. Either may be nil. The caller holds s.mu.
func (s *shardMemtables) tables() [2]*memtable { return [2]*memtable{s.flushing, s.active} }

// row looks up a row. found is false if the memtables do not know it; deleted reports a deletion.
func (s *shardMemtables) row(key []byte) (value []byte, found, deleted bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, m := range [...]*memtable{s.active, s.flushing} {
		if m == nil {
			continue
		}
		if row := m.rows[string(key)]; row != nil {
			return row.appendValue(nil), true, row.deleted
		}
	}
	return nil, false, false
}

// hasStateKind reports whether the memtables have a state machine's row that starts with that byte.
func (s *shardMemtables) hasStateKind(kind byte) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.active != nil && s.active.stateKinds[kind] || s.flushing != nil && s.flushing.stateKinds[kind]
}

// runs returns the partition's runs in the memtables, oldest first. Some may be in Pebble as well.
func (s *shardMemtables) runs(partition record.Partition) (both [2][]Run) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for i, m := range s.tables() {
		if m != nil {
			both[i] = m.runs.of(partition)
		}
	}
	return both
}

// stream returns a stream's versions in the memtables. Some may be in Pebble as well.
func (s *shardMemtables) stream(prefix []byte) unflushedVersions {
	s.mu.RLock()
	defer s.mu.RUnlock()
	found := unflushedVersions{first: -1}
	for i, m := range s.tables() {
		if m == nil {
			continue
		}
		if stream := m.streams.find(prefix); stream != nil {
			found.buffers[i] = m.streams.versionsOf(stream)
			if found.first < 0 {
				found.first = stream.first
			}
		}
	}
	return found
}
