package access

import (
	"hash/maphash"
	"slices"
)

const (
	// Each level of a table is indexed by branchBits bits of a key's hash.
	branchBits = 4
	branches   = 1 << branchBits
	hashBits   = 64
	// leafEntries is the size beyond which a leaf is split.
	leafEntries = 8
)

var tableSeed = maphash.MakeSeed()

// A table is a map that can be copied by assignment. It is a trie over the hashes of its keys whose nodes
// never change, so a change copies only the few nodes on one path. The zero value is empty.
type table[K comparable, V any] struct {
	root  *tableNode[K, V] // nil if the table is empty
	count int
}

// A tableNode has either entries or children, and at least one of them.
type tableNode[K comparable, V any] struct {
	entries  []tableEntry[K, V]
	children *[branches]*tableNode[K, V]
}

type tableEntry[K comparable, V any] struct {
	key   K
	value V
}

func branchOf(hash uint64, shift int) uint64 { return hash >> shift % branches }

func (t table[K, V]) lookup(key K) (value V, found bool) {
	n := t.root
	if n != nil && n.children != nil {
		hash := maphash.Comparable(tableSeed, key)
		for shift := 0; n != nil && n.children != nil; shift += branchBits {
			n = n.children[branchOf(hash, shift)]
		}
	}
	if i := n.index(key); i >= 0 {
		return n.entries[i].value, true
	}
	return value, false
}

// get returns the value of a key, or the zero value.
func (t table[K, V]) get(key K) V {
	value, _ := t.lookup(key)
	return value
}

// all is an iterator over the entries, in no order.
func (t table[K, V]) all(yield func(K, V) bool) { t.root.each(yield) }

func (t *table[K, V]) set(key K, value V) {
	if _, found := t.lookup(key); !found {
		t.count++
	}
	t.root = t.root.with(maphash.Comparable(tableSeed, key), 0, tableEntry[K, V]{key, value})
}

func (t *table[K, V]) remove(key K) {
	if _, found := t.lookup(key); found {
		t.root, t.count = t.root.without(maphash.Comparable(tableSeed, key), 0, key), t.count-1
	}
}

// index returns the place of a key in a leaf, or -1. The leaf may be nil.
func (n *tableNode[K, V]) index(key K) int {
	for i := 0; n != nil && i < len(n.entries); i++ {
		if n.entries[i].key == key {
			return i
		}
	}
	return -1
}

func (n *tableNode[K, V]) each(yield func(K, V) bool) bool {
	if n == nil {
		return true
	}
	for i := range n.entries {
		if !yield(n.entries[i].key, n.entries[i].value) {
			return false
		}
	}
	for i := 0; n.children != nil && i < branches; i++ {
		if !n.children[i].each(yield) {
			return false
		}
	}
	return true
}

func (n *tableNode[K, V]) with(hash uint64, shift int, e tableEntry[K, V]) *tableNode[K, V] {
	if n == nil {
		return &tableNode[K, V]{entries: []tableEntry[K, V]{e}}
	}
	if i := n.index(e.key); i >= 0 {
		return &tableNode[K, V]{entries: slices.Replace(slices.Clone(n.entries), i, i+1, e)}
	}
	if n.children == nil && (len(n.entries) < leafEntries || shift == hashBits) {
		return &tableNode[K, V]{entries: slices.Concat(n.entries, []tableEntry[K, V]{e})}
	}
	var children [branches]*tableNode[K, V]
	if n.children != nil {
		children = *n.children
	}
	add := func(hash uint64, e tableEntry[K, V]) {
		child := &children[branchOf(hash, shift)]
		*child = (*child).with(hash, shift+branchBits, e)
	}
	for _, moved := range n.entries {
		add(maphash.Comparable(tableSeed, moved.key), moved)
	}
	add(hash, e)
	return &tableNode[K, V]{children: &children}
}

// without returns the node without a key that it has, or nil if that was its last.
func (n *tableNode[K, V]) without(hash uint64, shift int, key K) *tableNode[K, V] {
	if n.children == nil {
		if len(n.entries) == 1 {
			return nil
		}
		i := n.index(key)
		return &tableNode[K, V]{entries: slices.Concat(n.entries[:i], n.entries[i+1:])}
	}
	children, branch := *n.children, branchOf(hash, shift)
	if children[branch] = children[branch].without(hash, shift+branchBits, key); children == [branches]*tableNode[K, V]{} {
		return nil
	}
	return &tableNode[K, V]{children: &children}
}
