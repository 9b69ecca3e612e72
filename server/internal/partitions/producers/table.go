package producers

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/lru"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// KeyBytes is the size of a producer's key in the index.
const KeyBytes = 13

// maxCached is how many producers of a shard a Table keeps in memory.
const maxCached = 16 << 10

// A Key names an idempotent producer in one partition.
type Key struct {
	Partition record.Partition
	ID        int64
}

// Append encodes the key of the producer's row.
func (k Key) Append(dst []byte) []byte {
	return binary.BigEndian.AppendUint64(AppendPartition(dst, k.Partition), uint64(k.ID))
}

// AppendPartition appends what the keys of all producers of a partition begin with.
func AppendPartition(dst []byte, partition record.Partition) []byte {
	return binary.BigEndian.AppendUint32(append(dst, kinds.RowProducer), uint32(partition))
}

// ParseKey decodes the key of a row.
func ParseKey(key []byte) (Key, bool) {
	if len(key) != KeyBytes {
		return Key{}, false
	}
	return Key{Partition: record.Partition(binary.BigEndian.Uint32(key[1:])), ID: int64(binary.BigEndian.Uint64(key[5:]))}, true
}

// A Table finds the states of a shard's producers.
type Table struct {
	index *index.Index
	shard record.Shard
	cache *lru.Cache[Key, State]
}

// NewTable returns the producers of a shard. States for which pinned returns true stay in memory, because the index has older
// ones.
func NewTable(db *index.Index, shard record.Shard, pinned func(*State) bool) *Table {
	return &Table{index: db, shard: shard, cache: lru.New[Key, State](maxCached, pinned)}
}

// Get returns the state of a producer. That of an unknown one is empty.
func (t *Table) Get(key Key) (*State, error) {
	if s := t.cache.Get(key); s != nil {
		return s, nil
	}
	s, err := Load(t.index, t.shard, key)
	if err != nil {
		return nil, fmt.Errorf("producer %d of partition %d: %w", key.ID, key.Partition, err)
	}
	return t.cache.Add(key, s), nil
}

// LastFound remembers the producer that Find returned last for a partition. Most partitions have one at a time, and Find then needs
// no look-up. The zero value is ready to use.
type LastFound struct {
	id       int64
	state    *State
	removals uint64 // of the table's cache
}

// Prefetch reads from each cache line of the remembered state. The result has no meaning; the caller
// stores it so that the compiler keeps the reads.
func (l *LastFound) Prefetch() int64 {
	s := l.state
	if s == nil {
		return 0
	}
	return s.Time + int64(s.count) + int64(s.batches[maxBatches-1].Base)
}

// Find is Get, and remembers the producer in last, which must always be used with the same partition and table.
func (t *Table) Find(key Key, last *LastFound) (*State, error) {
	if last.state != nil && last.id == key.ID && last.removals == t.cache.Removals() {
		return last.state, nil
	}
	s, err := t.Get(key)
	*last = LastFound{}
	if err == nil && !t.cache.Full() { // otherwise the partitions would hold what the cache evicts
		*last = LastFound{id: key.ID, state: s, removals: t.cache.Removals()}
	}
	return s, err
}

// Remove removes a producer from memory.
func (t *Table) Remove(key Key) { t.cache.Remove(key) }

// Clear removes all producers from memory.
func (t *Table) Clear() { t.cache.Clear() }

// Load reads a producer's state from the index. That of an unknown one is empty.
func Load(db *index.Index, shard record.Shard, key Key) (State, error) {
	b, ok, err := db.Get(shard, key.Append(make([]byte, 0, KeyBytes)))
	if err != nil || !ok {
		return State{}, err
	}
	return ParseState(b)
}
