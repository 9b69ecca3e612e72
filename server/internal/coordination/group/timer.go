package group

import (
	"container/heap"
	"time"
)

// timerKind says what happens when a timer fires.
type timerKind uint8

const (
	timerSession       timerKind = iota // a member's session has timed out
	timerPendingMember                  // a client did not join with the member id that it got
	timerJoin                           // the time for joining is over
	timerSync                           // the time for syncs is over
	timerRebalance                      // a member of a consumerGroup did not do what it was told to
)

// A timer fires at its deadline. Moving the deadline to a later time does not move the timer in the heap before the earlier
// time is reached, so that a heartbeat costs next to nothing.
type timer struct {
	kind     timerKind
	group    *activeGroup         // nil if consumer is set
	consumer *activeConsumerGroup // nil if group is set
	member   string               // id, of timerSession, timerPendingMember and timerRebalance

	deadline time.Time // zero if it is not scheduled
	queued   time.Time // the time by which the heap is ordered
	index    int       // in the heap; -1 if it is not in it
}

func newTimer(kind timerKind, g *activeGroup, member string) *timer {
	return &timer{kind: kind, group: g, member: member, index: -1}
}

func newConsumerTimer(kind timerKind, g *activeConsumerGroup, member string) *timer {
	return &timer{kind: kind, consumer: g, member: member, index: -1}
}

// timerHeap is a heap of timers, the earliest first.
type timerHeap []*timer

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].queued.Before(h[j].queued) }
func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

// Push implements heap.Interface.
func (h *timerHeap) Push(x any) {
	t := x.(*timer)
	t.index = len(*h)
	*h = append(*h, t)
}

// Pop implements heap.Interface.
func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	t.index = -1
	return t
}

// schedule sets a timer's deadline.
func (h *timerHeap) schedule(t *timer, due time.Time) {
	t.deadline = due
	switch {
	case t.index < 0:
		t.queued = due
		heap.Push(h, t)
	case due.Before(t.queued):
		t.queued = due
		heap.Fix(h, t.index)
	}
}

// cancel stops a timer.
func (h *timerHeap) cancel(t *timer) {
	t.deadline = time.Time{}
	if t.index >= 0 {
		heap.Remove(h, t.index)
	}
}

// next removes and returns a timer that is due; nil if there is none.
func (h *timerHeap) next(now time.Time) *timer {
	for len(*h) > 0 {
		t := (*h)[0]
		if t.queued.After(now) {
			return nil
		}
		if t.deadline.After(now) {
			t.queued = t.deadline
			heap.Fix(h, 0)
			continue
		}
		h.cancel(t)
		return t
	}
	return nil
}

// nextDeadline returns the earliest time at which next may return a timer; zero for never.
func (h timerHeap) nextDeadline() time.Time {
	if len(h) == 0 {
		return time.Time{}
	}
	return h[0].queued
}
