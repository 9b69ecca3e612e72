package delivery

import (
	"container/heap"
	"slices"
	"sort"

	"github.com/stela-db/stela/log/record"
)

// A phase says what the records of a span wait for.
type phase uint8

const (
	ready   phase = iota // for a worker
	delayed              // for their due time
	locked               // for an acknowledgement
	dead                 // for their dead letters to be stored
	blocked              // for an earlier record of the same key
	settled              // for nothing: the span has left its State
)

// A span is a range of unsettled offsets that are all in the same situation.
type span struct {
	lease

	first, last record.Offset
	failures    int32  // attempts that were used up; the limit applies to this number
	due         int64  // ms since 1970; 0 for at once
	cause       Cause  // why the queue gave the records up; 0 unless they are dead
	reason      string // the worker's error in the last delivery; "" unless they are dead. It may quote a record that is erased later, so it is not stored
	suspect     bool   // the last delivery ended without an outcome, so it may have crashed its worker
	crashed     bool   // a worker has returned them after a crash that any of its jobs may have caused; it is not stored
	burying     bool   // they are dead, and State.Dead has returned them; it is not stored
	postponed   bool   // due comes from a worker that returned the records, and not from their headers
	excuses     uint8  // further deliveries, whose attempts were repeated; at most maxExcuses

	phase phase
	rank  int64  // orders the heap of its phase: an offset, the due time or the end of the lock
	index int    // in that heap
	key   uint64 // a hash; 0 unless the span is a single record in State.chains

	stored bool // a command has written a row for first
	dirty  bool // it is in State.dirty
}

func (s *span) size() int { return int(s.last-s.first) + 1 }

// A spanHeap has the spans of one phase, the lowest rank first.
type spanHeap []*span

func (h spanHeap) Len() int           { return len(h) }
func (h spanHeap) Less(i, j int) bool { return h[i].rank < h[j].rank }
func (h spanHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *spanHeap) Push(x any) {
	s := x.(*span)
	s.index, *h = len(*h), append(*h, s)
}

func (h *spanHeap) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return s
}

// top returns the first span of a phase, or nil.
func (st *State) top(p phase) *span {
	if len(st.heaps[p]) == 0 {
		return nil
	}
	return st.heaps[p][0]
}

// enter puts a span that is in no phase into one.
func (st *State) enter(s *span, p phase, rank int64) {
	s.phase, s.rank = p, rank
	st.counts[p] += s.size()
	if p < blocked {
		heap.Push(&st.heaps[p], s)
	}
}

// leave undoes enter.
func (st *State) leave(s *span) {
	st.counts[s.phase] -= s.size()
	if s.phase < blocked {
		heap.Remove(&st.heaps[s.phase], s.index)
	}
}

// schedule makes a span that is in no phase wait for whatever stands between it and a worker.
func (st *State) schedule(s *span) {
	switch {
	case s.cause != 0:
		st.enter(s, dead, int64(s.first))
	case s.key != 0 && st.chains[s.key][0] != s:
		st.enter(s, blocked, 0)
	case s.due > st.now.Date:
		st.enter(s, delayed, s.due)
	default:
		st.enter(s, ready, int64(s.first))
	}
}

// touch makes the next command write the span's row.
func (st *State) touch(s *span) {
	if !s.dirty {
		s.dirty, st.dirty = true, append(st.dirty, s)
	}
}

// search returns the index of the first span that ends at or after an offset.
func (st *State) search(offset record.Offset) int {
	return sort.Search(len(st.spans), func(i int) bool { return st.spans[i].last >= offset })
}

// at returns the span that contains an offset, or nil.
func (st *State) at(offset record.Offset) *span {
	if i := st.search(offset); i < len(st.spans) && st.spans[i].first <= offset {
		return st.spans[i]
	}
	return nil
}

// insert adds a span, which is in no phase yet.
func (st *State) insert(s *span) {
	st.spans = slices.Insert(st.spans, st.search(s.first), s)
	st.touch(s)
}

// split ends s before an offset within it, and returns a new span with the rest.
func (st *State) split(s *span, at record.Offset) *span {
	rest := *s
	rest.first, rest.stored, rest.dirty = at, false, false
	s.last = at - 1
	st.counts[s.phase] -= rest.size()
	st.touch(s)
	st.insert(&rest)
	if rest.phase == ready || rest.phase == dead {
		rest.rank = int64(at)
	}
	st.enter(&rest, rest.phase, rest.rank)
	return &rest
}

// clip returns the part of s from first to last, after splitting off the others.
func (st *State) clip(s *span, first, last record.Offset) *span {
	if s.first < first {
		s = st.split(s, first)
	}
	if s.last > last {
		st.split(s, last+1)
	}
	return s
}

// each calls visit with the parts of the chosen spans that lie between two offsets, and returns how
// many records they have. visit may settle its span.
func (st *State) each(first, last record.Offset, chosen func(*span) bool, visit func(*span)) (records int) {
	for first <= last {
		i := st.search(first)
		if i == len(st.spans) || st.spans[i].first > last {
			break
		}
		s := st.spans[i]
		if chosen(s) {
			s = st.clip(s, first, last)
			records += s.size()
			visit(s)
		}
		first = s.last + 1
	}
	return records
}

// settle removes a span, and lets the next record of its key proceed.
func (st *State) settle(s *span) {
	st.leave(s)
	s.phase = settled
	if s.stored {
		st.deleted = append(st.deleted, s.first)
	}
	// Spans mostly go near one of the ends, so the shorter side is moved.
	if i := st.search(s.first); i < len(st.spans)/2 {
		copy(st.spans[1:], st.spans[:i])
		st.spans[0], st.spans = nil, st.spans[1:]
	} else {
		st.spans = slices.Delete(st.spans, i, i+1)
	}
	st.unchain(s)
}
