package recordline

import "math"

// ErasedTimes has, by key, the latest timestamp that a copy of an erased event without an id may have. Nothing
// else identifies such an event. Its stored time is not enough, because a topic on its way may have replaced that.
type ErasedTimes map[string]int64

// AddEvent notes a stored event without an id that is erased, or is about to be.
func (t ErasedTimes) AddEvent(r *Record) {
	if r.LogAppendTime {
		t.extend(r.Key, math.MaxInt64)
	}
	t.extend(r.Key, r.Timestamp)
}

// AddMarker notes a stored record if it announces an erasure.
func (t ErasedTimes) AddMarker(r *Record) {
	if m, ok := r.Marker(); ok && m.Erase {
		t.extend(r.Key, r.Timestamp-1)
	}
}

func (t ErasedTimes) extend(key []byte, timestamp int64) {
	if latest, ok := t[string(key)]; !ok || timestamp > latest {
		t[string(key)] = timestamp
	}
}

// Covers reports whether a record without an id may be an erased event.
func (t ErasedTimes) Covers(r *Record) bool {
	latest, ok := t[string(r.Key)]
	return ok && r.Key != nil && !r.IsErased() && (r.Untimed || r.Timestamp <= latest)
}

// CoversAll reports whether a stream has lost the time of an erased event.
func (t ErasedTimes) CoversAll(key []byte) bool { return t[string(key)] == math.MaxInt64 }

// An Instant is a time in a stream. It is all that an erased event shares with a copy that lacks its id.
type Instant struct {
	Key       string
	Timestamp int64
}

// Instant returns the key and the timestamp of a record.
func (r *Record) Instant() Instant { return Instant{string(r.Key), r.Timestamp} }

// ErasedInstants has those of the events that are erased, or are about to be.
type ErasedInstants map[Instant]bool

// Covers reports whether a record without an id may be an erased event.
func (e ErasedInstants) Covers(r *Record) bool {
	return r.Key != nil && !r.IsErased() && !r.Untimed && e[r.Instant()]
}
