package state

import (
	"bytes"
	"hash/maphash"
	"slices"
)

const (
	// fewWrites is the number of keys that fit a writeSet before it first grows.
	fewWrites = 16
	// The blocks of a writeSet grow from the first of these sizes to the second.
	minBlockBytes, maxBlockBytes = 2 << 10, 128 << 10
)

var writeSeed = maphash.MakeSeed()

// A writeSet maps keys to their new values. A rebuild writes several keys for each event. In a map of Go, each
// would cost two allocations that the garbage collector has to trace, so this hash table packs them into blocks.
//
// The bytes that it returns are valid until reset. A nil set is empty.
type writeSet struct {
	list   []write  // in the order of the first writes
	slots  []uint64 // 0, or a key's hash in the high half and its index + 1 in the low one; at most half are used
	blocks [][]byte // those from current on have room
	rows   []any

	current int
}

// A write is the new value of a key.
type write struct {
	key, value span
	row        int32 // the index in rows, if kind is writesRow
	kind       writeKind
}

type writeKind uint8

const (
	writesNothing writeKind = iota // the key is deleted, and Pebble has never had it
	writesTombstone
	writesValue
	writesRow // from Table.Update, until it is encoded
)

// A span is a part of a block.
type span struct{ block, start, end uint32 }

func (s *writeSet) all() []write {
	if s == nil {
		return nil
	}
	return s.list
}

func (s *writeSet) bytesOf(p span) []byte { return s.blocks[p.block][p.start:p.end:p.end] }

// find returns the write of a key, or nil. The pointer is valid until the next add.
func (s *writeSet) find(key []byte) *write {
	if len(s.all()) == 0 {
		return nil
	}
	if slot, _ := s.locate(key); *slot != 0 {
		return &s.list[uint32(*slot)-1]
	}
	return nil
}

// locate returns the slot that has a key or would get it, and the key's hash as the slot has it.
func (s *writeSet) locate(key []byte) (slot *uint64, hash uint64) {
	hash = maphash.Bytes(writeSeed, key) >> 32
	for i, mask := hash, uint64(len(s.slots)-1); ; i++ {
		if slot = &s.slots[i&mask]; *slot == 0 || *slot>>32 == hash && bytes.Equal(s.bytesOf(s.list[uint32(*slot)-1].key), key) {
			return slot, hash << 32
		}
	}
}

// add is find, but adds a missing key.
func (s *writeSet) add(key []byte) *write {
	s.reserve(len(s.list) + 1)
	slot, hash := s.locate(key)
	if *slot == 0 {
		s.list = append(s.list, write{key: s.store(key)})
		*slot = hash | uint64(len(s.list))
	}
	return &s.list[uint32(*slot)-1]
}

// reserve makes room for a total number of keys.
func (s *writeSet) reserve(keys int) {
	if 2*keys <= len(s.slots) {
		return
	}
	size := max(2*fewWrites, len(s.slots))
	for size < 2*keys {
		size *= 2
	}
	slots, mask := make([]uint64, size), uint64(size-1)
	for _, slot := range s.slots {
		if slot != 0 {
			i := slot >> 32
			for slots[i&mask] != 0 {
				i++
			}
			slots[i&mask] = slot
		}
	}
	s.slots, s.list = slots, slices.Grow(s.list, size/2-len(s.list))
}

func (s *writeSet) store(data []byte) span {
	for s.current < len(s.blocks) && len(s.blocks[s.current])+len(data) > cap(s.blocks[s.current]) {
		s.current++
	}
	if s.current == len(s.blocks) {
		s.blocks = append(s.blocks, make([]byte, 0, max(len(data), min(minBlockBytes<<min(s.current, 16), maxBlockBytes))))
	}
	block := &s.blocks[s.current]
	start := len(*block)
	*block = (*block)[:start+len(data)]
	copy((*block)[start:], data)
	return span{uint32(s.current), uint32(start), uint32(len(*block))}
}

// setValue copies the value. Earlier values stay where they are, since a reader may still have them.
func (s *writeSet) setValue(w *write, value []byte) {
	s.setKind(w, writesValue)
	w.value = s.store(value)
}

func (s *writeSet) setRow(w *write, row any) {
	s.setKind(w, writesRow)
	w.row, s.rows = int32(len(s.rows)), append(s.rows, row)
}

func (s *writeSet) setKind(w *write, kind writeKind) {
	if w.kind == writesRow {
		s.rows[w.row] = nil
	}
	w.kind = kind
}

// rowOf returns the row of a key that has not been encoded yet, or nil.
func (s *writeSet) rowOf(key []byte) any {
	if w := s.find(key); w != nil && w.kind == writesRow {
		return s.rows[w.row]
	}
	return nil
}

// keysBetween returns the keys from start (inclusive) to end (exclusive), in no order.
func (s *writeSet) keysBetween(start, end []byte) (keys []string) {
	for i := range s.all() {
		if key := s.bytesOf(s.list[i].key); bytes.Compare(key, start) >= 0 && bytes.Compare(key, end) < 0 {
			keys = append(keys, string(key))
		}
	}
	return keys
}

// isSmall reports whether the set has never grown. A larger one would slow each later user.
func (s *writeSet) isSmall() bool {
	return len(s.slots) <= 2*fewWrites && (len(s.blocks) == 0 || len(s.blocks) <= 2 && cap(s.blocks[0])+cap(s.blocks[len(s.blocks)-1]) <= 3*minBlockBytes)
}

// reset empties the set, and keeps its memory except for the blocks of single large values.
func (s *writeSet) reset() {
	clear(s.slots)
	clear(s.rows)
	s.blocks = slices.DeleteFunc(s.blocks, func(block []byte) bool { return cap(block) > maxBlockBytes })
	for i := range s.blocks {
		s.blocks[i] = s.blocks[i][:0]
	}
	s.list, s.rows, s.current = s.list[:0], s.rows[:0], 0
}
