// Package imports decides which lines of an upload or an import a topic already has.
//
// Identity decides. A line is identified by its event id, or as a copy by the offset that it was read
// from. A line with neither is new, whatever it contains. The exception is a stream with an erasure: there
// a line must prove that it is not an erased event, by an id or by following those events in its source.
// An erasure of a whole stream also covers the older events that the topic never had, such as those that a
// failover has lost.
//
// This package is part of Stela's implementation, and its API may change in any release.
package imports

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// A Position is where a topic has a record.
type Position struct {
	Partition int32
	Offset    int64
}

// Stored holds the fingerprints of a topic's records. Set its fields before the first Add.
type Stored struct {
	EventStore bool
	// SetsTimes says that the topic replaces the times of records, so that they cannot be compared.
	SetsTimes bool
	// Renumbered also looks for a copy at other offsets than its own. It needs all records of the topic.
	Renumbered bool
	// ErasedInSource has the keys of the input's erased events. Only Renumbered needs it.
	ErasedInSource map[string]bool

	records    []storedRecord      // ordered by position
	byIdentity []int32             // indexes in records; the first Matcher sorts them
	byRemains  map[remains][]int   // the same, of the events without an id in ErasedInSource
	erasures   map[string]*erasure // by key
}

// An erasure describes the erased events of a stream.
type erasure struct {
	last  int64 // the offset of the newest, or -1 if they are only announced
	count int64 // how many there are at least
	added int64 // how many of them are in Stored.records
	// whole is the newest marker that has erased all events before it, or nil.
	whole *wholeErasure
}

type wholeErasure struct {
	offset, timestamp int64
}

type storedRecord struct {
	Position
	fingerprint
}

// A fingerprint stands for a record or a line.
type fingerprint struct {
	// identity covers the key, id and source of an event, which outlast its erasure, or else all bytes.
	identity recordline.Digest
	remains
	data          uint32 // the checksum of an event's type and value
	hasID, erased bool
}

// remains are what an erasure leaves of an event without an id.
type remains struct {
	timestamp int64
	key       uint32 // a checksum
}

func (s *Stored) isEvent(r *recordline.Record) bool { return s.EventStore && r.Key != nil }

func (s *Stored) fingerprintOf(r *recordline.Record) fingerprint {
	id, source := streams.EventIdentity(r.Content())
	f := fingerprint{remains: remains{r.Timestamp, record.Castagnoli(0, r.Key)}, hasID: len(id) > 0, erased: s.EventStore && r.IsErased()}
	identity := recordline.Record{Key: r.Key, Value: r.Value, Headers: r.Headers}
	if f.hasID && s.isEvent(r) {
		kind, _ := r.Content().Header("ce_type")
		f.data = record.Castagnoli(record.Castagnoli(0, kind), r.Value)
		identity.Value, identity.Headers = nil, []record.Header{{Key: source, Value: id}}
	}
	f.identity = identity.Digest()
	return f
}

func compareIdentities(a, b *fingerprint) int { return bytes.Compare(a.identity[:], b.identity[:]) }

// compareRecords returns 0 for two fingerprints of the same record.
func compareRecords(a, b *fingerprint) int {
	if order := compareIdentities(a, b); order != 0 || a.hasID {
		return order
	}
	return cmp.Compare(a.timestamp, b.timestamp)
}

// Add adds a record of the topic. Records must come in the order of partitions and offsets.
func (s *Stored) Add(r *recordline.Record) {
	f := s.fingerprintOf(r)
	if s.records = append(s.records, storedRecord{Position{r.Partition, r.Offset}, f}); !s.isEvent(r) {
		return
	}
	if f.erased {
		e := s.erasureOf(r.Key)
		e.added++
		s.AddErasure(r.Key, r.Offset, e.added)
	} else if m, ok := r.Marker(); ok && m.Erase { // The nodes may not have rewritten the events yet.
		s.AddErasure(r.Key, -1, 0)
	}
	if !f.hasID && s.ErasedInSource[string(r.Key)] {
		if s.byRemains == nil {
			s.byRemains = map[remains][]int{}
		}
		s.byRemains[f.remains] = append(s.byRemains[f.remains], len(s.records)-1)
	}
}

// AddVersion notes the version of an event in the topic. Only that of a marker matters, because it tells
// whether the whole stream was erased.
func (s *Stored) AddVersion(r *recordline.Record, version int64) {
	if m, ok := r.Marker(); ok && m.Erase && m.Before == version {
		s.erasureOf(r.Key).whole = &wholeErasure{r.Offset, r.Timestamp}
	}
}

// AddErasure notes that a number of a stream's events, up to and including an offset, are erased or about to be.
func (s *Stored) AddErasure(key []byte, last, count int64) {
	e := s.erasureOf(key)
	e.last, e.count = max(e.last, last), max(e.count, count)
}

func (s *Stored) erasureOf(key []byte) *erasure {
	if s.erasures == nil {
		s.erasures = map[string]*erasure{}
	}
	if s.erasures[string(key)] == nil {
		s.erasures[string(key)] = &erasure{last: -1}
	}
	return s.erasures[string(key)]
}

func (s *Stored) indexOf(at Position) (int, bool) {
	return slices.BinarySearchFunc(s.records, at, func(r storedRecord, at Position) int {
		return cmp.Or(cmp.Compare(r.Partition, at.Partition), cmp.Compare(r.Offset, at.Offset))
	})
}

// A Verdict says how a line relates to the topic.
type Verdict int

// The verdicts.
const (
	Missing       Verdict = iota // The topic lacks the line.
	Present                      // The topic has the line, or has erased it.
	ReusedID                     // The topic has an event with the line's id, and with another type or value.
	MaybeErased                  // Storing the line might undo an erasure.
	BeforeErasure                // The topic lacks the line, and its whole stream was erased after the line's time.
	MaybePresent                 // The topic has the same bytes elsewhere, and may have replaced their time. It needs Renumbered.
	Displaced                    // Another record is where the line should be. Only At returns it.
)

// At compares a line with the record at one position.
func (s *Stored) At(r *recordline.Record, at Position) Verdict {
	i, found := s.indexOf(at)
	if !found {
		return Missing
	}
	return s.judge(r, s.fingerprintOf(r), &s.records[i].fingerprint)
}

func (s *Stored) judge(r *recordline.Record, line fingerprint, stored *fingerprint) Verdict {
	anyErased := line.erased || stored.erased
	if line.identity == stored.identity && (r.Untimed || s.SetsTimes || compareRecords(&line, stored) == 0) {
		if line.data != stored.data && !anyErased {
			return ReusedID
		}
		return Present
	}
	switch {
	case !anyErased || line.key != stored.key || r.Key != nil && (line.hasID || stored.hasID): // Without a key, an id identifies nothing.
		return Displaced
	case !r.Untimed && line.remains == stored.remains:
		return Present
	case stored.erased && (r.Untimed || s.SetsTimes):
		return MaybeErased
	}
	return Displaced
}
