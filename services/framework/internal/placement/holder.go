package placement

import (
	"slices"
	"sync"
)

// A phase is the state of one copy. A copy goes through the phases in this order, but one that is still loading
// can become obsolete, and one that is leaving can become warm again.
type phase int

const (
	absent   phase = iota // The database has nothing of the partition.
	loading               // It is folded, and has not caught up.
	warm                  // It is folded, and may be used.
	leaving               // It is folded until its users are done, and gets no new ones.
	obsolete              // It is no longer folded, and its rows are being deleted.
)

// A Holder tracks one member's copies of the partitions. It is safe for concurrent use.
type Holder struct {
	mu       sync.Mutex // guards all below
	share    Share
	returned bool
	phases   []phase
	users    []int // above 0 only while a copy is warm or leaving
}

// NewHolder returns a holder that keeps the stored partitions until it gets a share.
func NewHolder(partitions int32, stored []int32) *Holder {
	h := &Holder{phases: make([]phase, partitions), users: make([]int, partitions)}
	h.Accept(Share{Hold: stored})
	h.returned = len(stored) > 0
	return h
}

// Accept replaces the member's share.
func (h *Holder) Accept(share Share) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.share, h.returned = share, false
	for p := range h.phases {
		h.settle(int32(p))
	}
}

// settle moves a copy towards what the share asks for. The caller holds mu.
func (h *Holder) settle(p int32) {
	switch at, wanted := &h.phases[p], has(h.share.Hold, p); {
	case wanted && *at == absent:
		*at = loading
	case wanted && *at == leaving:
		*at = warm
	case wanted, *at == absent:
	case h.users[p] > 0:
		*at = leaving
	default:
		*at = obsolete
	}
}

// CaughtUp says that a copy has reached a recent end of its partition.
func (h *Holder) CaughtUp(p int32) { h.advance(p, loading, warm) }

// Deleted says that the rows of an obsolete copy are gone.
func (h *Holder) Deleted(p int32) { h.advance(p, obsolete, absent) }

func (h *Holder) advance(p int32, from, to phase) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.phases[p] == from {
		h.phases[p] = to
		h.settle(p)
	}
}

// Partitions returns the number of the topic's partitions.
func (h *Holder) Partitions() int32 { return int32(len(h.phases)) }

// IsWarm reports whether a copy is warm at this moment.
func (h *Holder) IsWarm(p int32) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.phases[p] == warm
}

// Acquire reports whether a copy is warm. If so, it stays complete and is folded until Release.
func (h *Holder) Acquire(p int32) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.phases[p] == warm {
		h.users[p]++
	}
	return h.phases[p] == warm
}

// Release ends a use that Acquire has allowed.
func (h *Holder) Release(p int32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.users[p]--
	h.settle(p)
}

// Copies lists a member's partitions by what it has to do with them.
type Copies struct {
	Report

	Working  []int32 // owned and warm
	Loading  []int32
	Current  []int32 // They have caught up and are still folded, so they can be waited for.
	Obsolete []int32
}

// Copies returns the state of all copies at one moment. The member folds those in Stored.
func (h *Holder) Copies() Copies {
	h.mu.Lock()
	defer h.mu.Unlock()
	in := func(phases ...phase) (list []int32) {
		for p, at := range h.phases {
			if slices.Contains(phases, at) {
				list = append(list, int32(p))
			}
		}
		return list
	}
	return Copies{
		Last: h.share, Warm: in(warm), Stored: in(loading, warm, leaving), Returned: h.returned,
		Working: slices.DeleteFunc(in(warm), func(p int32) bool { return !has(h.share.Own, p) }),
		Loading: in(loading), Current: in(warm, leaving), Obsolete: in(obsolete),
	}
}
