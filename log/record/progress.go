package record

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sort"
)

// ProgressTag is the tagged field with which Kafka's requests for a share group's offsets carry a Progress.
const ProgressTag = 21335

// TopicsTag is the tagged field with which a ListGroups request asks only for the queues of some topics. It has
// their names, separated by commas.
const TopicsTag = 21336

// A Progress says which records of a partition a queue has settled, in a form that a copy of the partition can
// take over. One offset cannot say that, because a delayed job stays behind while later ones are finished.
type Progress struct {
	Cursor    Offset    // The offsets below it are settled, unless they are Waiting.
	Waiting   []Waiting // ascending
	Cancelled []Offset  // ascending, and above Cursor

	Redrives bool // It is the queue's position in its own dead letters.
	Used     bool // The queue has settled a record since it was last given a position.
}

// Waiting are unsettled offsets with the same history.
type Waiting struct {
	First, Last Offset
	Failures    int32
	Due         int64 // ms since 1970; 0 for at once
	Postponed   bool  // A worker has chosen Due.
	Cause       uint8 // why the queue has given the records up; 0 unless they wait for their dead letters
}

// First returns the first offset that is not settled.
func (p *Progress) First() Offset {
	if len(p.Waiting) > 0 {
		return p.Waiting[0].First
	}
	return p.Cursor
}

// End returns the offset from which the queue has not touched any record.
func (p *Progress) End() Offset {
	if n := len(p.Cancelled); n > 0 {
		return p.Cancelled[n-1] + 1
	}
	return p.Cursor
}

// IsSettled reports whether the queue is done with an offset.
func (p *Progress) IsSettled(offset Offset) bool {
	if offset >= p.Cursor {
		_, cancelled := slices.BinarySearch(p.Cancelled, offset)
		return cancelled
	}
	i := sort.Search(len(p.Waiting), func(i int) bool { return p.Waiting[i].Last >= offset })
	return i == len(p.Waiting) || p.Waiting[i].First > offset
}

// Append appends uvarints: the flags, the cursor, and each list behind its length. An offset in a list is
// the distance from the lowest one that could come next.
func (p *Progress) Append(dst []byte) []byte {
	add := func(numbers ...int64) {
		for _, n := range numbers {
			dst = binary.AppendUvarint(dst, uint64(n))
		}
	}
	bit := map[bool]int64{true: 1}
	add(bit[p.Redrives]|bit[p.Used]<<1, int64(p.Cursor), int64(len(p.Waiting)))
	next := Offset(0)
	for _, w := range p.Waiting {
		add(int64(w.First-next), int64(w.Last-w.First), int64(w.Failures), w.Due, int64(w.Cause)<<1|bit[w.Postponed])
		next = w.Last + 1
	}
	add(int64(len(p.Cancelled)))
	next = p.Cursor + 1
	for _, offset := range p.Cancelled {
		add(int64(offset - next))
		next = offset + 1
	}
	return dst
}

// ParseProgress reads what Append wrote.
func ParseProgress(b []byte) (p Progress, _ error) {
	const maxOffset = math.MaxInt64 >> 1
	valid := true
	number := func(most int64) int64 {
		n, size := binary.Uvarint(b)
		if valid = valid && size > 0 && most >= 0 && n <= uint64(most); !valid {
			return 0
		}
		b = b[size:]
		return int64(n)
	}
	between := func(least, most Offset) Offset { return least + Offset(number(int64(most-least))) }
	flags := number(3)
	p.Redrives, p.Used, p.Cursor = flags&1 != 0, flags&2 != 0, between(0, maxOffset)
	next := Offset(0)
	for n := number(int64(len(b))); n > 0 && valid; n-- {
		w := Waiting{First: between(next, p.Cursor-1)}
		w.Last, w.Failures, w.Due = between(w.First, p.Cursor-1), int32(number(math.MaxInt32)), number(math.MaxInt64)
		state := number(math.MaxUint8)
		w.Cause, w.Postponed = uint8(state>>1), state&1 != 0
		p.Waiting, next = append(p.Waiting, w), w.Last+1
	}
	next = p.Cursor + 1
	for n := number(int64(len(b))); n > 0 && valid; n-- {
		offset := between(next, maxOffset)
		p.Cancelled, next = append(p.Cancelled, offset), offset+1
	}
	if !valid || len(b) > 0 {
		return Progress{}, fmt.Errorf("malformed progress of a queue: %w", ErrCorrupt)
	}
	return p, nil
}
