package state

import (
	"sync"
	"sync/atomic"
)

const (
	// recentBytes bounds each half of the recent values.
	recentBytes = 4 << 20
	// recentOverhead estimates the memory of a value beyond its own bytes and its key.
	recentOverhead = 64
)

// recentValues holds the newest values of the keys that were used last. A service reads a stream's
// rows for a decision and again for the fold, and a map is ten times as fast as Pebble.
//
// Commits are numbered. A commit stores its values here before it reaches Pebble, so a value that
// is here and is not newer than a transaction is also the one in that transaction's snapshot.
type recentValues struct {
	maxBytes  int           // of each half
	commitMu  sync.Mutex    // serializes commits
	committed atomic.Uint64 // the last commit that Pebble has applied

	mu         sync.Mutex // guards all below
	started    uint64     // the last commit whose values were stored
	young, old map[string]recentValue
	bytes      int // in young
}

type recentValue struct {
	value  []byte // nil if the key does not exist
	commit uint64
}

// An entry is a key with its new value, nil for a deletion.
type entry struct {
	key   string
	value []byte
}

// get returns the value of a key for a transaction that began after a commit, if it is known.
func (r *recentValues) get(key []byte, commit uint64) (value []byte, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	v, known := r.young[string(key)]
	if !known {
		v, known = r.old[string(key)]
	}
	return v.value, known && v.commit <= commit
}

// remember stores what such a transaction has read, unless a later commit may have changed it.
func (r *recentValues) remember(key, value []byte, commit uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if commit == r.started {
		r.put(string(key), value)
	}
}

func (r *recentValues) put(key string, value []byte) {
	if key[0] == spaceCause { // Only a repeated input reads a cause again.
		return
	}
	if r.young == nil || r.bytes > r.maxBytes {
		r.young, r.old, r.bytes = make(map[string]recentValue, len(r.young)), r.young, 0
	}
	r.young[key] = recentValue{value, r.started}
	r.bytes += len(key) + len(value) + recentOverhead
}

// commit calls apply, which writes the entries to Pebble. Nil entries clear all values.
func (r *recentValues) commit(entries []entry, apply func() error) error {
	r.commitMu.Lock()
	defer r.commitMu.Unlock()
	commit := r.start(entries)
	err := apply()
	if err != nil {
		commit = r.start(nil)
	}
	r.committed.Store(commit)
	return err
}

func (r *recentValues) start(entries []entry) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.started++
	if entries == nil {
		r.young, r.old = nil, nil
	}
	for _, e := range entries {
		r.put(e.key, e.value)
	}
	return r.started
}
