package index

import (
	"math"
	"slices"

	"github.com/stela-db/stela/log/record"
)

// A TagHash stands for a tag, or for anything else by which events are searched.
type TagHash [16]byte

type tagKey struct {
	partition record.Partition
	hash      TagHash
}

// A posting says that the event at an offset has a tag.
type posting struct {
	tagKey
	offset record.Offset
}

// Postings is an inverted index in memory, from tags to the offsets of their events. The zero value
// is empty and ready to use.
type Postings struct {
	offsets map[tagKey][]record.Offset
	first   map[record.Partition]record.Offset
	count   int
}

// Add records that an event has a tag. Seek and First need each partition's events added in order.
func (p *Postings) Add(partition record.Partition, hash TagHash, offset record.Offset) {
	if p.count++; p.count == 1 {
		p.offsets, p.first = map[tagKey][]record.Offset{}, map[record.Partition]record.Offset{}
	}
	if _, ok := p.first[partition]; !ok {
		p.first[partition] = offset
	}
	key := tagKey{partition, hash}
	p.offsets[key] = append(p.offsets[key], offset)
}

// Len returns how often Add was called.
func (p *Postings) Len() int { return p.count }

// First returns the first offset that was added for a partition, or else the largest possible one.
func (p *Postings) First(partition record.Partition) record.Offset {
	if first, ok := p.first[partition]; ok {
		return first
	}
	return math.MaxInt64
}

// Seek returns the nearest offset with a tag, starting at from, or -1 if there is none.
func (p *Postings) Seek(partition record.Partition, hash TagHash, from record.Offset, backward bool) record.Offset {
	offsets := p.offsets[tagKey{partition, hash}]
	i, exact := slices.BinarySearch(offsets, from)
	if backward && !exact {
		i--
	}
	if i < 0 || i == len(offsets) {
		return -1
	}
	return offsets[i]
}
