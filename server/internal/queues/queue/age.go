package queue

import (
	"cmp"
	"context"
	"math"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// One status reads maxSearchBytes of a partition at most, and maxRefineBytes after it has an age to report.
const maxSearchBytes, maxRefineBytes = 32 << 20, 256 << 10

// An ageSearch looks for the unsettled record that has been due for longest. Delayed records may hide
// it, so the search goes on to the first one without a delay, and each status resumes it.
type ageSearch struct {
	options    *meta.GroupOptions // with which it began; a reset of the queue replaces them too
	from, next record.Offset      // it has read the offsets in between
	done       bool               // the record before next is due, and has no delay
	since      int64              // the earliest time at which one of them is due; math.MaxInt64 without any
	at         record.Offset      // of that record
}

// oldestTime returns since when the oldest unsettled record has been due, or 0 if none is.
func (a *active) oldestTime(ctx context.Context, now int64) int64 {
	due, first := a.state.Overdue()
	s := &a.oldest
	isStale := s.since <= now && a.state.IsSettled(s.at) || s.done && a.state.IsSettled(s.next-1)
	if isStale || s.options != a.options || first < s.from || first > s.next {
		*s = ageSearch{options: a.options, next: first, since: math.MaxInt64}
	}
	s.from = first
	failed := !s.done && a.searchOldest(ctx, now) != nil // The rest of the status is still useful.
	since := s.since
	if failed && !a.options.Delays { // An outage of the tier must not make the backlog look new.
		since = min(since, cmp.Or(a.partition.ColdTime(s.next), since))
	}
	if since <= now && (due == 0 || since < due) {
		return since
	}
	return due
}

func (a *active) searchOldest(ctx context.Context, now int64) error {
	s, budget := &a.oldest, maxSearchBytes
	return a.partition.Scan(ctx, s.next, a.end, func(e *subscription.Event) bool {
		since := e.Timestamp
		if a.options.Delays {
			since = max(since, dueTime(e))
		}
		if !a.state.IsSettled(e.Offset) {
			if s.done = since == e.Timestamp && 0 < since && since <= now; 0 < since && since < s.since {
				s.since, s.at = since, e.Offset
			}
		}
		if s.since <= now || since <= 0 { // A producer may send no timestamps at all.
			budget = min(budget, maxRefineBytes)
		}
		s.next, budget = e.Offset+1, budget-sizeOf(e)-batchOverhead
		return !s.done && budget > 0
	})
}
