package index

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/log/record"
)

const (
	tagOffsetAt = 1 + 4 + len(TagHash{})
	tagKeyBytes = tagOffsetAt + 8
)

func (k tagKey) appendRow(dst []byte, offset record.Offset) []byte {
	dst = order.AppendUint32(append(dst, kindTag), uint32(k.partition))
	return order.AppendUint64(append(dst, k.hash[:]...), uint64(offset))
}

// newComparer returns Pebble's default order, in which the offset of a tag's row counts as a suffix.
// Bloom filters then hold tags, and the search for a new tag skips most tables. The name stays,
// because the order and the filters of all other rows are the same as in earlier releases.
func newComparer() *pebble.Comparer {
	c := *pebble.DefaultComparer
	hasTag := func(key []byte) bool { return len(key) >= tagOffsetAt && key[0] == kindTag }
	c.Split = func(key []byte) int {
		if hasTag(key) {
			return tagOffsetAt
		}
		return len(key)
	}
	c.ImmediateSuccessor = func(dst, prefix []byte) []byte {
		if hasTag(prefix) {
			return append(dst, prefixEnd(prefix)...)
		}
		return pebble.DefaultComparer.ImmediateSuccessor(dst, prefix)
	}
	return &c
}

// PutTag records that the newest event of a partition has a tag.
func (b *Batch) PutTag(partition record.Partition, hash TagHash, offset record.Offset) {
	b.tags = append(b.tags, posting{tagKey{partition, hash}, offset})
}

// RestoreTag is PutTag for events in any order. They bypass the memtables, because a TagCursor
// relies on those holding a partition's newest events without a gap.
func (b *Batch) RestoreTag(partition record.Partition, hash TagHash, offset record.Offset) {
	b.bypassesMemtable = true
	b.PutTag(partition, hash, offset)
}

func (w *memtableWriter) tags(p *Postings) {
	keys := slices.AppendSeq(make([]tagKey, 0, len(p.offsets)), maps.Keys(p.offsets))
	// Pebble accepts any order and is merely faster with sorted keys, so a part of the hash will do.
	slices.SortFunc(keys, func(a, b tagKey) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(order.Uint64(a.hash[:]), order.Uint64(b.hash[:])))
	})
	for _, key := range keys {
		for _, offset := range p.offsets[key] {
			w.key = key.appendRow(w.key[:0], offset)
			w.set(w.key, nil)
		}
	}
}

// A TagCursor finds the events of a partition by their tags. It sees at least what was committed
// before it was opened, and is for one goroutine.
type TagCursor struct {
	index     *Index
	partition record.Partition
	shard     *shardMemtables
	recent    [2]*memtable     // oldest first; either may be nil
	inMemory  record.Offset    // recent has all events from this offset on
	stored    *pebble.Iterator // nil until a search reaches further back
	key       []byte
	ahead     map[tagSearch]*tagWindow
}

type tagSearch struct {
	hash     TagHash
	backward bool
}

// maxTagWindow bounds how many rows a seek reads ahead. A step costs a small part of a seek, and two common tags that
// rarely meet would otherwise need a seek for each of their events.
const maxTagWindow = 256

// A tagWindow has all stored offsets of a tag from where a seek began up to the last in its list. Those of a backward
// search are negated, so that they ascend in both directions.
type tagWindow struct {
	from    record.Offset
	offsets []record.Offset
	hits    int // the seeks that it has spared
}

// Tags opens a cursor, which the caller must close.
func (ix *Index) Tags(partition record.Partition) *TagCursor {
	s := ix.memtablesOf(partition)
	s.mu.RLock()
	defer s.mu.RUnlock()
	c := &TagCursor{index: ix, partition: partition, shard: s, recent: s.tables(), inMemory: math.MaxInt64}
	for _, table := range c.recent {
		if table != nil {
			c.inMemory = min(c.inMemory, table.tags.First(partition))
		}
	}
	return c
}

// Seek returns the nearest offset with a tag, starting at from, or -1 if there is none.
func (c *TagCursor) Seek(hash TagHash, from record.Offset, backward bool) (record.Offset, error) {
	recent := c.seekRecent(hash, from, backward)
	if backward && recent >= 0 || !backward && from >= c.inMemory {
		return recent, nil
	}
	stored, err := c.seekStored(hash, from, backward)
	if stored < 0 {
		return recent, err
	}
	return stored, nil
}

func (c *TagCursor) seekRecent(hash TagHash, from record.Offset, backward bool) record.Offset {
	c.shard.mu.RLock()
	defer c.shard.mu.RUnlock()
	tables := c.recent
	if backward {
		slices.Reverse(tables[:])
	}
	for _, table := range tables {
		if table == nil {
			continue
		}
		if offset := table.tags.Seek(c.partition, hash, from, backward); offset >= 0 {
			return offset
		}
	}
	return -1
}

func (c *TagCursor) seekStored(hash TagHash, from record.Offset, backward bool) (record.Offset, error) {
	sign := record.Offset(1)
	if backward {
		sign = -1
	}
	if c.ahead == nil {
		c.ahead = map[tagSearch]*tagWindow{}
	}
	w := c.ahead[tagSearch{hash, backward}]
	if w == nil {
		w = &tagWindow{}
		c.ahead[tagSearch{hash, backward}] = w
	}
	if i, _ := slices.BinarySearch(w.offsets, sign*from); i < len(w.offsets) && sign*from >= w.from {
		w.hits++
		return sign * w.offsets[i], nil
	}
	// The window grows only while it is used, because a search that leaps far would waste the steps.
	size := min(4*w.hits+min(len(w.offsets), 1)+1, maxTagWindow)
	*w = tagWindow{from: sign * from, offsets: w.offsets[:0]}
	err := c.scanStored(hash, from, backward, func(offset record.Offset) bool {
		w.offsets = append(w.offsets, sign*offset)
		return len(w.offsets) < size
	})
	if err != nil || len(w.offsets) == 0 {
		return -1, err
	}
	return sign * w.offsets[0], nil
}

// scanStored visits the offsets of a tag that Pebble has, starting at from, until visit returns false.
func (c *TagCursor) scanStored(hash TagHash, from record.Offset, backward bool, visit func(record.Offset) bool) (err error) {
	if c.stored == nil {
		prefix := partitionPrefix(kindTag, c.partition)
		if c.stored, err = c.index.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix), UseL6Filters: true}); err != nil {
			return fmt.Errorf("read index: %w", err)
		}
	}
	seek, step := c.stored.SeekPrefixGE, c.stored.Next
	if backward {
		seek, step, from = c.stored.SeekLT, c.stored.Prev, from+1
	}
	c.key = tagKey{c.partition, hash}.appendRow(c.key[:0], from)
	for ok := seek(c.key); ok && bytes.HasPrefix(c.stored.Key(), c.key[:tagOffsetAt]); ok = step() {
		if len(c.stored.Key()) != tagKeyBytes {
			return corrupt(c.stored.Key(), nil)
		}
		if !visit(record.Offset(order.Uint64(c.stored.Key()[tagOffsetAt:]))) {
			break
		}
	}
	return c.stored.Error()
}

// Close releases the cursor.
func (c *TagCursor) Close() {
	if c.stored != nil {
		_ = c.stored.Close() // It only repeats an error of Seek.
	}
}
