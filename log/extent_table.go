package log

import (
	"container/list"
	"slices"
	"sort"

	"github.com/stela-db/stela/log/record"
)

// An extentTable finds extents by position and by their last use. Its owner guards it.
type extentTable struct {
	bySegment map[int64][]*extent // ascending and disjoint, including those being loaded
	byUse     list.List           // of the loaded ones, least recently used first
	bytes     int64               // memory of their frames
}

// around returns the extent that contains a position or, if it is still being loaded, may contain it. It also
// returns the next extent of the same segment. Both may be nil.
func (t *extentTable) around(pos record.Position) (containing, next *extent) {
	extents := t.bySegment[SegmentOf(pos)]
	at := firstAfter(extents, pos)
	if at > 0 && pos < extents[at-1].end {
		containing = extents[at-1]
	}
	if at < len(extents) {
		next = extents[at]
	}
	return containing, next
}

func (t *extentTable) find(pos record.Position) *extent {
	e, _ := t.around(pos)
	return e
}

func firstAfter(extents []*extent, pos record.Position) int {
	return sort.Search(len(extents), func(i int) bool { return extents[i].start > pos })
}

func (t *extentTable) add(e *extent) {
	number := SegmentOf(e.start)
	extents := t.bySegment[number]
	t.bySegment[number] = slices.Insert(extents, firstAfter(extents, e.start), e)
	t.bytes += e.memory
}

// remove removes an extent. Its readers retain the frame themselves.
func (t *extentTable) remove(e *extent) {
	number := SegmentOf(e.start)
	extents := t.bySegment[number]
	at := slices.Index(extents, e)
	if t.bySegment[number] = slices.Delete(extents, at, at+1); len(extents) == 1 {
		delete(t.bySegment, number)
	}
	t.bytes -= e.memory
	if e.frame != nil {
		t.byUse.Remove(e.use)
		e.frame.Release()
	}
}

// removeSegment removes a segment's extents. Those being loaded are removed when they are complete.
func (t *extentTable) removeSegment(number int64) {
	for _, e := range slices.Clone(t.bySegment[number]) {
		if e.isStale = true; e.frame != nil {
			t.remove(e)
		}
	}
}

// oldest returns the loaded extent that was least recently used, or nil.
func (t *extentTable) oldest() *extent {
	if t.byUse.Len() == 0 {
		return nil
	}
	e, _ := t.byUse.Front().Value.(*extent)
	return e
}
