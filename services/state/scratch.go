package state

import (
	"iter"
	"slices"
)

// scratchRows are the rows of a database that NewScratch has returned.
type scratchRows struct {
	values map[string][]byte
	bytes  int // estimates the memory of values
}

// NewScratch returns an empty database in a map. It costs almost nothing to create, and is meant for the rows of a single
// stream. It offers only Begin and ScratchBytes, and only one transaction may be open while any of them writes.
func NewScratch() *Database {
	return &Database{path: "in memory", scratch: &scratchRows{values: map[string][]byte{}}}
}

// ScratchBytes estimates the memory of a database from NewScratch.
func (d *Database) ScratchBytes() int { return d.scratch.bytes }

func (s *scratchRows) commit(entries []entry) {
	for _, e := range entries {
		if old, found := s.values[e.key]; found {
			s.bytes -= len(e.key) + len(old) + recentOverhead
		}
		if e.value == nil {
			delete(s.values, e.key)
			continue
		}
		s.values[e.key] = e.value
		s.bytes += len(e.key) + len(e.value) + recentOverhead
	}
}

// scanScratch is scan for a database from NewScratch. It looks at every key, since folds and decisions rarely scan.
func (t *Tx) scanScratch(start, end []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		keys := t.writes.keysBetween(start, end)
		for key := range t.database.scratch.values {
			if key >= string(start) && key < string(end) {
				keys = append(keys, key)
			}
		}
		slices.Sort(keys)
		for _, key := range slices.Compact(keys) {
			if value, found := t.get([]byte(key)); found && !yield([]byte(key), value) {
				return
			}
		}
	}
}
