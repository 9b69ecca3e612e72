package delivery

import (
	"cmp"
	"time"
)

// storeLocksAfter is after how many milliseconds a command stores a lock for the next leader. A quick
// job is acknowledged before, so its delivery writes nothing.
const storeLocksAfter = 50

// A lease describes the current delivery of a span. It means nothing unless the span is locked.
type lease struct {
	holder    Holder
	durable   bool // the span's row has the lock, or will have it by State.storeAt
	inherited bool // it comes from a row, and this leader has not heard from the worker yet
	renewed   bool
	exposed   bool // other jobs may run beside it, so a crash of the worker proves nothing
}

// lock starts the time of a span's lease, or starts it again.
func (st *State) lock(s *span) {
	st.leave(s)
	st.enter(s, locked, st.now.Uptime+st.options.LockDuration.Milliseconds())
	if s.durable {
		st.touch(s)
		st.storeWithin(storeLocksAfter)
	}
}

// renew extends a lock. A worker cannot keep its other handlers idle for a long job, so a record that
// was to run alone is exposed from now on, unless one of its attempts was already repeated.
func (st *State) renew(s *span) {
	s.renewed, s.inherited, s.exposed = true, false, s.exposed || s.excuses == 0
	st.lock(s)
	st.changed = st.changed || s.durable
}

// adoptLocks converts the ends of the loaded locks from dates to uptimes, which keeps their order.
func (st *State) adoptLocks(now Now, longest time.Duration) {
	for _, s := range st.heaps[locked] {
		s.rank = now.Uptime + min(s.rank-now.Date, longest.Milliseconds())
	}
}

// storeWithin asks for a command after at most so many milliseconds.
func (st *State) storeWithin(delay int64) {
	at := st.now.Uptime + delay
	st.storeAt = min(at, cmp.Or(st.storeAt, at))
}

// NextExpiry returns the uptime at which the next lock ends or something has to be stored, or 0.
func (st *State) NextExpiry() int64 {
	if s := st.top(locked); s != nil {
		return min(s.rank, cmp.Or(st.storeAt, s.rank))
	}
	return st.storeAt
}
