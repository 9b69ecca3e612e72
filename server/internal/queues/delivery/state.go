package delivery

import (
	"hash/maphash"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// MaxPending is how many unsettled records may lie below the cursor. The cursor stops there, since
// these records cost memory and rows.
const MaxPending = 100_000

// A Holder identifies the worker that has a lock. It is never 0.
type Holder uint64

// Now is a moment on two clocks, in milliseconds.
type Now struct {
	Date   int64 // the cluster's time since 1970, for due times
	Uptime int64 // monotonic, for locks
}

// Totals count what has happened to records since the queue began or was reset.
type Totals struct {
	Accepted  int64
	Retried   int64 // deliveries that failed and were followed by another
	Failed    int64 // rejected, or over the delivery limit
	Expired   int64 // removed by retention before they were settled
	Removed   int64 // by compaction or erasure, before they were settled
	Cancelled int64
	Skipped   int64 // for their event type
}

// A State is the delivery state of one queue in one partition.
type State struct {
	id     ID
	epoch  uint64 // of the meta.Start that it began with; 0 once the queue is deleted
	cursor record.Offset
	totals Totals
	ahead  []record.Offset // cancelled records; ascending, and all greater than cursor

	spans  []*span // sorted by offset
	heaps  [blocked]spanHeap
	counts [settled]int // records, by phase

	chains map[uint64][]*span // the unsettled records of each key, in order; nil without order per key
	seed   maphash.Seed
	// unchained is where buildChains goes on, or allChained. It means nothing without chains.
	unchained record.Offset

	options *meta.GroupOptions
	now     Now
	starved bool // a worker found the limit of locks or of pending records reached

	// For the next command:
	dirty    []*span
	deleted  []record.Offset
	newAhead []record.Offset
	changed  bool
	wake     bool
	storeAt  int64 // the uptime by which a lock or the cursor needs the command; 0 if neither does
}

// Epoch returns the epoch of the start that the state began with, or 0 if it has none.
func (st *State) Epoch() uint64 { return st.epoch }

// Cursor returns the first offset that no worker's request has reached.
func (st *State) Cursor() record.Offset { return st.cursor }

// Pending returns how many records below the cursor are not settled.
func (st *State) Pending() (records int) {
	for _, count := range st.counts {
		records += count
	}
	return records
}

// Reset forgets all deliveries and begins at a new start. With the zero Start it deletes all rows.
func (st *State) Reset(start meta.Start) {
	st.changed, st.wake = st.epoch != 0, true // A new state needs no command: the next leader derives it from the metadata.
	st.forgetDeliveries()
	st.epoch, st.cursor, st.totals = start.Epoch, start.Offset, Totals{}
}

func (st *State) forgetDeliveries() {
	st.chains = nil
	for len(st.spans) > 0 {
		st.settle(st.spans[len(st.spans)-1])
	}
	st.dropAhead(0, len(st.ahead))
}

// Advance brings the state up to date with the time, the configs and the first offset that the
// partition retains. It must precede each use of the state.
func (st *State) Advance(now Now, options *meta.GroupOptions, start record.Offset) {
	if !options.Delays && (st.options == nil || st.options.Delays) {
		st.dropDelays()
	}
	if st.options == nil {
		st.adoptLocks(now, options.LockDuration)
	}
	st.now, st.options = now, options
	if !options.KeyOrder {
		st.dropChains()
	}
	// The dead still get their letters, if only without a copy.
	expired := st.each(0, start-1, func(s *span) bool { return s.phase != dead }, st.finish)
	if st.cursor < start {
		expired += int(st.moveCursor(start))
		st.changed = true
	}
	st.totals.Expired += int64(expired)
	for s := st.top(locked); s != nil && s.rank <= now.Uptime; s = st.top(locked) {
		st.loseLock(s)
	}
	st.changed = st.changed || st.storeAt != 0 && st.storeAt <= now.Uptime
	for s := st.top(delayed); s != nil && s.due <= now.Date; s = st.top(delayed) {
		st.leave(s)
		st.schedule(s)
	}
}

// dropDelays ends the waits that come from headers. Those of retries go on.
func (st *State) dropDelays() {
	for _, s := range st.spans {
		if s.failures == 0 && s.due != 0 && !s.postponed {
			if s.due = 0; s.phase == delayed {
				st.leave(s)
				st.schedule(s)
			}
		}
	}
}

// NextDue returns the date at which the next delayed record is due, or 0.
func (st *State) NextDue() int64 {
	if s := st.top(delayed); s != nil {
		return s.due
	}
	return 0
}

// A Status describes a state to an operator.
type Status struct {
	Totals

	Oldest  record.Offset // the first offset that is not settled
	Backlog int64         // offsets that are not settled, including the three kinds below
	Locked  int64
	Delayed int64
	Dead    int64 // their dead letters are not stored yet
}

// Status describes the state of a partition that ends before an offset.
func (st *State) Status(end record.Offset) Status {
	status := Status{
		Totals: st.totals, Oldest: st.cursor, Backlog: int64(end-st.cursor) + int64(st.Pending()-len(st.ahead)),
		Locked: int64(st.counts[locked]), Delayed: int64(st.counts[delayed]), Dead: int64(st.counts[dead]),
	}
	if len(st.spans) > 0 {
		status.Oldest = st.spans[0].first
	}
	for _, s := range st.spans {
		if s.phase == blocked && s.due > st.now.Date { // It waits for its time as well as for its key.
			status.Delayed += int64(s.size())
		}
	}
	return status
}
