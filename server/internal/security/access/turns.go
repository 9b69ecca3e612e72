package access

import (
	"hash/maphash"
	"maps"
	"time"
)

// Busy clients that share a quota keep it exceeded all the time. A client that waited until the quota had room would never be served,
// so each waits only for what had been used when it began to wait.

// turns holds when the waiting clients may go on, as times since Meters.start. The mutex of Meters guards it.
type turns struct {
	at    map[uint64]time.Duration // by Meters.turnKey; at most maxMeters
	swept time.Duration
}

// set notes a turn. If there are too many, it forgets those that have come, and otherwise this one.
func (t *turns) set(key uint64, at, now time.Duration) {
	if len(t.at) >= maxMeters && now-t.swept >= sweepInterval {
		t.swept = now
		maps.DeleteFunc(t.at, func(_ uint64, at time.Duration) bool { return at <= now })
	}
	if len(t.at) < maxMeters {
		t.at[key] = at
	}
}

// turnKey identifies a client of a quota.
func (m *Meters) turnKey(limit *Limit, client any) uint64 {
	type key struct {
		limit  Limit
		client any
	}
	return maphash.Comparable(m.seed, key{*limit, client})
}

// Admit is Reserve for one of the clients that share a quota, which any comparable value identifies. A client that has waited
// for the returned time is admitted once, even if the others have exceeded the quota again.
func (m *Meters) Admit(limit *Limit, client any, used float64) time.Duration {
	if limit.Type == 0 {
		return 0
	}
	key := m.turnKey(limit, client)
	m.mu.Lock()
	defer m.mu.Unlock()
	if wait := m.add(limit, 0); wait > 0 {
		now := time.Since(m.start)
		turn, known := m.turns.at[key]
		if !known {
			turn = now + wait
			m.turns.set(key, turn, now)
		}
		if turn > now {
			return min(wait, turn-now)
		}
	}
	delete(m.turns.at, key)
	m.add(limit, used)
	return 0
}
