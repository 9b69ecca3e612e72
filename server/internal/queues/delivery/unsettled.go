package delivery

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/rows"
)

// FirstUnsettled returns the offset below which a queue has settled all records for good. It reads two
// rows, which may change in between. The cursor comes first: the command that moves it also lists the
// records that it passes, so the second read cannot miss them.
func FirstUnsettled(id ID, start meta.Start, scan Scanner) (record.Offset, error) {
	first, isCurrent, err := storedCursor(id, start, scan)
	if !isCurrent {
		return first, err
	}
	prefix := id.append([]byte{kinds.RowPending})
	found, scanError := scan(prefix)
	for key := range found {
		if len(key) != len(prefix)+8 {
			return 0, record.ErrCorrupt
		}
		first = min(first, record.Offset(binary.BigEndian.Uint64(key[len(prefix):])))
		break
	}
	return first, scanError()
}

// storedCursor returns the queue's start, and false, if the rows are from before that start or cannot be read.
func storedCursor(id ID, start meta.Start, scan Scanner) (cursor record.Offset, isCurrent bool, err error) {
	var epoch uint64
	found, scanError := scan(id.append([]byte{kinds.RowQueue}))
	for _, value := range found {
		d := rows.NewDecoder("queue row", value)
		epoch, _, cursor = d.Uint(), d.Uint(), readOffset(&d)
		err = d.Err()
	}
	if err = errors.Join(err, scanError()); err != nil || epoch != start.Epoch {
		return start.Offset, false, err
	}
	return cursor, true, nil
}

// MaybeDue returns the first unsettled ranges before an offset, except those whose rows say that they
// are due after a date. Only the records can tell whether the others are delayed too.
func MaybeDue(id ID, start meta.Start, scan Scanner, before record.Offset, date int64, most int) (ranges []Range, err error) {
	cursor, isCurrent, err := storedCursor(id, start, scan)
	if isCurrent {
		prefix := id.append([]byte{kinds.RowPending})
		found, scanError := scan(prefix)
		for key, value := range found {
			if len(key) != len(prefix)+8 {
				return nil, record.ErrCorrupt
			}
			first := record.Offset(binary.BigEndian.Uint64(key[len(prefix):]))
			if first >= min(before, cursor) || len(ranges) == most { // The rows of cancelled records lie beyond the cursor.
				break
			}
			d := rows.NewDecoder("pending range", value)
			if more, _, due := readOffset(&d), d.Uint(), int64(d.Uint()); toMillis(due) <= date {
				ranges = append(ranges, Range{First: first, Last: min(first+more, before-1)})
			}
			err = errors.Join(err, d.Err())
		}
		err = errors.Join(err, scanError())
	}
	if cursor < before && len(ranges) < most {
		ranges = append(ranges, Range{First: cursor, Last: before - 1})
	}
	return ranges, err
}

// countMissing counts unsettled offsets that have no records any more.
func (st *State) countMissing(offsets int64, expired bool) {
	if st.changed = st.changed || offsets > 0; expired {
		st.totals.Expired += offsets
	} else {
		st.totals.Removed += offsets
	}
}

// A Stage tells an operator what an unsettled record waits for.
type Stage string

// The stages. Nodes and clients exchange these words.
const (
	StageReady    Stage = "ready"
	StageDelayed  Stage = "delayed"
	StageInFlight Stage = "in-flight"
	StageDying    Stage = "dying"
	StageBlocked  Stage = "blocked"
)

var stages = [settled]Stage{ready: StageReady, delayed: StageDelayed, locked: StageInFlight, dead: StageDying, blocked: StageBlocked}

// Unsettled are offsets at the same stage. Deliveries counts those that have failed.
type Unsettled struct {
	Range

	Stage Stage
	Due   int64 // ms since 1970, or 0
}

// List returns the first unsettled ranges between two offsets. Those beyond the cursor count as ready.
func (st *State) List(from, end record.Offset, most int) (list []Unsettled) {
	for i := st.search(from); i < len(st.spans) && len(list) < most; i++ {
		s := st.spans[i]
		list = append(list, Unsettled{Range{max(from, s.first), s.last, s.deliveries()}, stages[s.phase], s.due})
	}
	from = max(from, st.cursor)
	for i, _ := slices.BinarySearch(st.ahead, from); from < end && len(list) < most; i++ {
		next := end
		if i < len(st.ahead) {
			next = st.ahead[i]
		}
		if from < next {
			list = append(list, Unsettled{First: from, Last: next - 1, Stage: StageReady})
		}
		from = next + 1
	}
	return list
}

// Overdue returns the earliest past time that a pending record was delayed to, or 0, and the first
// pending offset whose age has to be read from the log, or the cursor.
func (st *State) Overdue() (due int64, first record.Offset) {
	first = st.cursor
	for _, s := range st.spans {
		if s.failures > 0 || s.postponed || s.due == 0 {
			first = min(first, s.first)
		} else if s.due <= st.now.Date && (due == 0 || s.due < due) {
			due = s.due
		}
	}
	return due, first
}
