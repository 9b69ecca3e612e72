package delivery

import (
	"fmt"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// A Cancellation is the result of Cancel. The numbers are sent between nodes.
type Cancellation uint8

// The results of Cancel.
const (
	Cancelled        Cancellation = iota
	NotWaiting                    // the record is settled, or there is none
	InFlight                      // a worker has it
	TooManyCancelled              // MaxPending cancelled records lie beyond the cursor
)

// cancelledRow is the value of the row for an element of State.ahead.
const cancelledRow = "\x00"

// Cancel settles a record that waits for a worker or for its dead letter. A record beyond the cursor is
// only noted, so the length of the backlog does not matter.
func (st *State) Cancel(log Log, offset record.Offset) (Cancellation, error) {
	i, noted := slices.BinarySearch(st.ahead, offset)
	switch s := st.at(offset); {
	case s != nil && s.phase == locked:
		return InFlight, nil
	case s != nil && s.phase == dead: // It has been counted as failed.
		st.finish(st.clip(s, offset, offset))
		return Cancelled, nil
	case s != nil:
		st.finish(st.clip(s, offset, offset))
	case offset < st.cursor || noted:
		return NotWaiting, nil
	case len(st.ahead) >= MaxPending:
		return TooManyCancelled, nil
	default:
		if found, err := find(log, offset, func([]byte) {}); found != Revived {
			return NotWaiting, err
		}
		st.ahead, st.newAhead, st.changed = slices.Insert(st.ahead, i, offset), append(st.newAhead, offset), true
		st.moveCursor(st.cursor)
	}
	st.totals.Cancelled++
	return Cancelled, nil
}

// IsSettled reports whether the queue is done with an offset.
func (st *State) IsSettled(offset record.Offset) bool {
	_, cancelled := slices.BinarySearch(st.ahead, offset)
	return cancelled || offset < st.cursor && st.at(offset) == nil
}

// moveCursor advances the cursor to an offset, and on past cancelled records. It returns how many
// other offsets it has passed.
func (st *State) moveCursor(to record.Offset) int64 {
	from, cancelled := st.cursor, 0
	for st.cursor = max(from, to); cancelled < len(st.ahead) && st.ahead[cancelled] <= st.cursor; cancelled++ {
		st.cursor = max(st.cursor, st.ahead[cancelled]+1)
	}
	st.dropAhead(0, cancelled)
	return int64(st.cursor-from) - int64(cancelled)
}

// dropAhead deletes ahead[i:j] with its rows.
func (st *State) dropAhead(i, j int) {
	if i < j {
		st.deleted, st.changed = append(st.deleted, st.ahead[i:j]...), true
		st.ahead = slices.Delete(st.ahead, i, j)
	}
}

// appendAhead appends the rows of the records that were cancelled since the last command.
func (st *State) appendAhead(body []byte) []byte {
	for _, offset := range st.newAhead {
		if _, noted := slices.BinarySearch(st.ahead, offset); noted {
			body = rows.AppendString(appendNumbers(body, int64(offset)), cancelledRow)
		}
	}
	st.newAhead = nil
	return body
}

func (st *State) loadAhead(offset record.Offset) error {
	if offset <= st.cursor {
		return fmt.Errorf("cancelled offset %d is not beyond the cursor %d: %w", offset, st.cursor, record.ErrCorrupt)
	}
	st.ahead = append(st.ahead, offset)
	return nil
}
