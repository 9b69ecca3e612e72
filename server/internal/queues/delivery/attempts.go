package delivery

import (
	"cmp"
	"slices"
)

// A worker that crashes, closes or releases a batch fails all the records that it holds, although at
// most one of them may be at fault. As in Kafka, each of those deliveries uses an attempt. This file
// keeps the other records from reaching the delivery limit: their last attempts are made one by one,
// and are repeated if something else may have ended them.

// maxExcuses is how often an attempt may be repeated because something else may have ended it.
// The bound ensures that a bad record is given up whatever its workers do.
const maxExcuses = 5

// deliveries returns how many deliveries of a span have ended. A repeated attempt is among them,
// because a handler may have run, and the next one must be able to tell.
func (s *span) deliveries() int32 { return s.failures + int32(s.excuses) }

// company returns how many of the partition's records a response may have if it has one of a span.
// The number shrinks with the attempts that are left. The last two are single if the limit allows it,
// so that a record whose neighbours have used up the others still survives one mishap.
func (st *State) company(s *span) int {
	switch left := st.options.DeliveryLimit - int(s.failures); {
	case s.excuses > 0 || s.failures > 0 && left <= 1:
		return 1
	case s.failures < 2 || left > 4:
		return MaxPending
	default:
		return 1 << (4 * (left - 2))
	}
}

// isLast reports whether another failure gives a span up.
func (st *State) isLast(s *span) bool { return int(s.failures)+1 >= st.options.DeliveryLimit }

// isolate makes a single record the only one of its response.
func (st *State) isolate(s *span, r *Request, d *Delivery) {
	d.Isolated, d.Alone, d.Spare = true, s.crashed || s.suspect && st.isLast(s), s.excuses == 0
	s.exposed = !r.Session && (r.Busy || !d.Alone)
}

// loseLock ends a delivery for which the worker has given no outcome.
func (st *State) loseLock(s *span) {
	if s.inherited { // The response may have been lost with the previous leader.
		st.retry(s)
		return
	}
	s.suspect = true
	st.failUnless(s.failures > 0 && s.exposed && st.isLast(s), s, Note{})
}

// failUnless is fail, but repeats an excused attempt while the span has excuses left.
func (st *State) failUnless(excused bool, s *span, note Note) {
	if !excused || s.excuses >= maxExcuses {
		st.fail(s, note)
		return
	}
	s.excuses++
	st.retryAfter(s, note.Delay)
}

// fail counts a delivery that did not succeed.
func (st *State) fail(s *span, note Note) {
	last := st.isLast(s)
	if s.failures++; last {
		s.reason = note.Reason
		st.giveUp(s, OverLimit)
		return
	}
	st.totals.Retried += int64(s.size())
	st.retryAfter(s, cmp.Or(note.Delay, st.options.BackoffAfter(int(s.failures))))
}

// heldBy returns the spans that a worker has locked, in the order of their offsets.
func (st *State) heldBy(holder Holder) (held []*span) {
	for _, s := range st.heaps[locked] {
		if s.holder == holder {
			held = append(held, s)
		}
	}
	slices.SortFunc(held, func(a, b *span) int { return cmp.Compare(a.first, b.first) })
	return held
}

// Holds returns how many records a worker has locked, and whether one of them is isolated. It leaves
// out renewed locks: those are long jobs, for which no other record should wait.
func (st *State) Holds(holder Holder) (records int, isolated bool) {
	for _, s := range st.heldBy(holder) {
		if !s.renewed {
			records, isolated = records+s.size(), isolated || st.company(s) == 1
		}
	}
	return records, isolated
}

// ReleaseAll ends the locks of a worker that has vanished. The deliveries count as failed, or a record
// that crashes its workers would never reach the delivery limit.
func (st *State) ReleaseAll(holder Holder) {
	for _, s := range st.heldBy(holder) {
		st.loseLock(s)
	}
}

// Leave ends the locks of a worker that closes in good order. The deliveries count as failed, because a
// program that throws an exception closes its client too. But a client also releases what it has merely
// fetched ahead, so a last attempt is final only if the worker has had nothing else: it holds no other
// record, and it was not productive, which means that it has accepted none.
func (st *State) Leave(holder Holder, productive bool) {
	records, _ := st.Holds(holder)
	for _, s := range st.heldBy(holder) {
		st.failUnless(st.isLast(s) && (productive || records > 1), s, Note{})
	}
}
