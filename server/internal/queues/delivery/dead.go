package delivery

import (
	"container/heap"
	"slices"

	"github.com/stela-db/stela/log/record"
)

// A Cause says why a queue gave a record up. The numbers are stored.
type Cause uint8

// The causes.
const (
	Rejected  Cause = 1
	OverLimit Cause = 2
)

// giveUp ends the deliveries of a span. With a dead-letter topic, it stays until Bury.
func (st *State) giveUp(s *span, cause Cause) {
	st.totals.Failed += int64(s.size())
	if st.options.DeadLetterTopic == "" {
		st.finish(s)
		return
	}
	s.cause = cause
	st.retry(s)
}

// Dead are records whose dead letters have to be stored.
type Dead struct {
	Range
	Cause  Cause
	Reason string // the worker's error, or ""
}

// HasDead reports whether records wait for their dead letters.
func (st *State) HasDead() bool { return st.counts[dead] > 0 }

// Dead returns the first records, up to a number, that wait for their dead letters.
func (st *State) Dead(records int) (list []Dead) {
	var taken []*span
	for s := st.top(dead); s != nil && records > 0; s = st.top(dead) {
		last := min(s.last, s.first+record.Offset(records)-1)
		list, records = append(list, Dead{Range{s.first, last, s.deliveries()}, s.cause, s.reason}), records-s.size()
		s.burying = true
		taken = append(taken, heap.Pop(&st.heaps[dead]).(*span))
	}
	for _, s := range taken {
		heap.Push(&st.heaps[dead], s)
	}
	return list
}

// Bury settles records that Dead has returned, once their dead letters are stored. A record that was
// cancelled and redriven meanwhile, and has died again, needs another letter.
func (st *State) Bury(first, last record.Offset) {
	st.each(first, last, func(s *span) bool { return s.burying }, st.finish)
}

// A Revival is the result of Revive. The numbers are sent between nodes.
type Revival uint8

// The results of Revive.
const (
	Revived   Revival = iota // the record will be delivered
	Gone                     // the partition no longer has the record
	Postponed                // try again later
	Loading                  // the record is on its way from the tier; Revive itself returns the Log's error instead
)

// Revive delivers a settled record again, with a new delivery count.
func (st *State) Revive(log Log, offset record.Offset) (Revival, error) {
	switch s := st.at(offset); {
	case s != nil && s.phase == dead:
		// If it died again before Bury, that call would settle it without a second letter.
		return Postponed, nil
	case s != nil || offset >= st.cursor:
		if i, cancelled := slices.BinarySearch(st.ahead, offset); cancelled {
			st.dropAhead(i, i+1)
		}
		return Revived, nil
	case st.Pending() >= MaxPending:
		return Postponed, nil
	}
	return find(log, offset, func(key []byte) {
		if st.unchained != allChained { // The record would overtake those whose keys are still unknown.
			st.dropChains()
		}
		st.add(&span{first: offset, last: offset}, key)
		st.changed, st.wake = true, true
	})
}

// find calls visit with the key of the record at an offset and returns Revived, if there is one.
func find(log Log, offset record.Offset, visit func(key []byte)) (Revival, error) {
	stored, err := log.Read(offset)
	switch {
	case err != nil || stored.Batch == nil && stored.First == offset:
		return Postponed, err
	case stored.First > offset || stored.Batch.IsControl():
		return Gone, nil
	}
	for r, err := range log.Records(stored.Batch) {
		if err != nil {
			return Postponed, err
		}
		if stored.Batch.Offset(&r) == offset {
			visit(r.Key)
			return Revived, nil
		}
	}
	return Gone, nil
}
