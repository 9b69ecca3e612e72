package delivery

import (
	"fmt"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// Progress describes the state for a copy of the partition. It leaves out the locks and how far the
// state has read ahead, so equal outcomes give equal results. It also leaves out the workers' errors,
// which no erasure would reach in the copy.
func (st *State) Progress() record.Progress {
	p := record.Progress{Cursor: st.cursor, Cancelled: slices.Clone(st.ahead), Used: st.totals.Accepted+st.totals.Failed+st.totals.Cancelled > 0}
	spans := st.spans
	for _, s := range slices.Backward(st.spans) {
		if s.last+1 != p.Cursor || s.failures > 0 || s.postponed || s.cause != 0 {
			break
		}
		p.Cursor, spans = s.first, spans[:len(spans)-1]
	}
	for _, s := range spans {
		w := record.Waiting{First: s.first, Last: s.last, Failures: s.failures, Due: s.due, Postponed: s.postponed, Cause: uint8(s.cause)}
		if n := len(p.Waiting); n > 0 && p.Waiting[n-1].Last+1 == w.First {
			joined := w
			if joined.First, joined.Last = p.Waiting[n-1].First, p.Waiting[n-1].Last; joined == p.Waiting[n-1] {
				p.Waiting[n-1].Last = w.Last
				continue
			}
		}
		p.Waiting = append(p.Waiting, w)
	}
	return p
}

// CheckProgress returns an error unless a state could have a progress.
func CheckProgress(p *record.Progress) error {
	var pending record.Offset
	for _, w := range p.Waiting {
		if pending += w.Last - w.First + 1; Cause(w.Cause) > OverLimit {
			return fmt.Errorf("the progress has the unknown cause %d", w.Cause)
		}
	}
	if pending > MaxPending || len(p.Cancelled) > MaxPending {
		return fmt.Errorf("the progress lists more than %d records", MaxPending)
	}
	return nil
}

// Adopt replaces the deliveries by a checked progress, as far as it lies before the partition's end.
func (st *State) Adopt(p *record.Progress, end record.Offset) {
	st.forgetDeliveries()
	st.cursor, st.changed, st.wake = min(p.Cursor, end), true, true
	for _, w := range p.Waiting {
		if w.First < end {
			st.add(&span{first: w.First, last: min(w.Last, end-1), failures: w.Failures, due: w.Due, postponed: w.Postponed, cause: Cause(w.Cause)}, nil)
		}
	}
	before, _ := slices.BinarySearch(p.Cancelled, end)
	st.ahead, st.newAhead = slices.Clone(p.Cancelled[:before]), slices.Clone(p.Cancelled[:before])
}

// StoredProgress is State.Progress for the rows of a stopped node.
func StoredProgress(id ID, scan Scanner, start meta.Start) (record.Progress, error) {
	st, err := Load(id, scan)
	if err != nil || st.epoch != start.Epoch {
		return record.Progress{Cursor: start.Offset}, err
	}
	return st.Progress(), nil
}
