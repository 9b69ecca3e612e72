package index

import (
	"bytes"
	"hash/maphash"
	"math/bits"
	"slices"

	"github.com/stela-db/stela/log/record"
)

var streamSeed = maphash.MakeSeed()

// A streamTable holds a memtable's versions by stream. Every replica adds to it for every event, so
// it is a hash table in a few arrays without pointers: a new stream allocates nothing, the garbage
// collector skips it, and the lookups of a batch can be prefetched. The zero value is empty.
type streamTable struct {
	slots    []streamSlot // open addressing; the length is a power of two, and at most half are used
	streams  []memtableStream
	prefixes []byte
	// A stream's versions are adjacent, and move to the end when their number reaches a power of
	// two. Stored versions never change, so readers may use them without a lock.
	versions []memtableVersion

	prefetched uint32 // keeps the compiler from removing the reads of prefetch
}

type streamSlot struct {
	hash   uint32
	stream uint32 // the index in streams plus 1; 0 for a free slot
}

// A memtableStream locates the prefix and the consecutive versions of a stream in its table.
type memtableStream struct {
	first                   int64
	prefixAt, prefixEnd     uint32
	versionsAt, versionsEnd uint32
}

func (s *memtableStream) count() int { return int(s.versionsEnd - s.versionsAt) }

func (s *memtableStream) newest() int64 { return s.first + int64(s.count()) - 1 }

type memtableVersion struct {
	offset record.Offset
	id     [16]byte
}

func hashStream(prefix []byte) uint32 { return uint32(maphash.Bytes(streamSeed, prefix)) }

// streamTableSize is the lengths of a table's arrays.
type streamTableSize struct{ streams, prefixes, versions int }

func newStreamTable(size streamTableSize) streamTable {
	t := streamTable{
		streams: make([]memtableStream, 0, size.streams*9/8), prefixes: make([]byte, 0, size.prefixes*9/8),
		versions: make([]memtableVersion, 0, size.versions*9/8),
	}
	if size.streams > 0 {
		t.resize(size.streams)
	}
	return t
}

func (t *streamTable) size() streamTableSize {
	return streamTableSize{len(t.streams), len(t.prefixes), len(t.versions)}
}

// memory estimates the bytes that the table uses.
func (t *streamTable) memory() int64 {
	return int64(len(t.streams)*streamMemory + len(t.prefixes) + len(t.versions)*versionBytes)
}

func (t *streamTable) prefix(s *memtableStream) []byte { return t.prefixes[s.prefixAt:s.prefixEnd] }

func (t *streamTable) versionsOf(s *memtableStream) []memtableVersion {
	return t.versions[s.versionsAt:s.versionsEnd:s.versionsEnd]
}

// resize makes room for that many streams in the slots.
func (t *streamTable) resize(streams int) {
	old := t.slots
	t.slots = make([]streamSlot, 2<<bits.Len(uint(streams)))
	for _, slot := range old {
		if slot.stream != 0 {
			*t.probe(slot.hash, nil) = slot
		}
	}
}

// probe returns the slot of a stream, or the free one in which it belongs.
func (t *streamTable) probe(hash uint32, prefix []byte) *streamSlot {
	for at := hash; ; at++ {
		slot := &t.slots[at&uint32(len(t.slots)-1)]
		if slot.stream == 0 || slot.hash == hash && bytes.Equal(t.prefix(&t.streams[slot.stream-1]), prefix) {
			return slot
		}
	}
}

// find returns a stream, or nil.
func (t *streamTable) find(prefix []byte) *memtableStream {
	if len(t.streams) == 0 {
		return nil
	}
	if slot := t.probe(hashStream(prefix), prefix); slot.stream != 0 {
		return &t.streams[slot.stream-1]
	}
	return nil
}

// prefetch loads what adding some versions will need into the processor's cache. In such a short
// loop, the processor waits for the memory of many versions at once.
func (t *streamTable) prefetch(changes []versionChange) {
	if len(t.streams) == 0 {
		return
	}
	var sum uint32
	for i := range changes {
		// A free slot leads to the first stream, which avoids a branch that depends on the load.
		s := &t.streams[max(t.slots[changes[i].hash&uint32(len(t.slots)-1)].stream, 1)-1]
		sum += uint32(t.prefixes[s.prefixAt]) + uint32(t.versions[s.versionsEnd-1].id[15])
	}
	t.prefetched = sum
}

// add adds a version. It returns false if that does not follow the stream's newest one in the table.
func (t *streamTable) add(prefix []byte, change *versionChange) bool {
	if 2*len(t.streams) >= len(t.slots) {
		t.resize(len(t.streams) + 1)
	}
	slot := t.probe(change.hash, prefix)
	if slot.stream == 0 {
		prefixAt, end := uint32(len(t.prefixes)), uint32(len(t.versions))
		t.prefixes, t.versions = append(t.prefixes, prefix...), append(t.versions, change.value)
		t.streams = append(t.streams, memtableStream{change.version, prefixAt, uint32(len(t.prefixes)), end, end + 1})
		*slot = streamSlot{change.hash, uint32(len(t.streams))}
		return true
	}
	s := &t.streams[slot.stream-1]
	if change.version != s.newest()+1 {
		return false
	}
	if count := s.count(); count&(count-1) == 0 {
		at := len(t.versions)
		t.versions = slices.Grow(t.versions, 2*count)[:at+2*count]
		copy(t.versions[at:], t.versionsOf(s))
		s.versionsAt, s.versionsEnd = uint32(at), uint32(at+count)
	}
	t.versions[s.versionsEnd] = change.value
	s.versionsEnd++
	return true
}

// sorted returns a copy of the streams in the order of their rows.
func (t *streamTable) sorted() []memtableStream {
	streams := slices.Clone(t.streams)
	slices.SortFunc(streams, func(a, b memtableStream) int { return bytes.Compare(t.prefix(&a), t.prefix(&b)) })
	return streams
}
