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

func (c *TagCursor) seekStored(hash TagHash, from record.Offset, backward bool) (_ record.Offset, err error) {
	if c.stored == nil {
		prefix := partitionPrefix(kindTag, c.partition)
		if c.stored, err = c.index.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix), UseL6Filters: true}); err != nil {
			return -1, fmt.Errorf("read index: %w", err)
		}
	}
	seek := c.stored.SeekPrefixGE
	if backward {
		seek, from = c.stored.SeekLT, from+1
	}
	c.key = tagKey{c.partition, hash}.appendRow(c.key[:0], from)
	if !seek(c.key) || !bytes.HasPrefix(c.stored.Key(), c.key[:tagOffsetAt]) {
		return -1, c.stored.Error()
	}
	if len(c.stored.Key()) != tagKeyBytes {
		return -1, corrupt(c.stored.Key(), nil)
	}
	return record.Offset(order.Uint64(c.stored.Key()[tagOffsetAt:])), nil
}

// Close releases the cursor.
func (c *TagCursor) Close() {
	if c.stored != nil {
		_ = c.stored.Close() // It only repeats an error of Seek.
	}
}
