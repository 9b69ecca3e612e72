// Package keyfilter has a Bloom filter of the keys of a database, which saves most lookups of keys that
// do not exist. Pebble has filters too, but searches its memtables and every level before it gives
// up.
package keyfilter

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
)

// keysPerWord is the load at which a filter lets a sixth of all missing keys pass.
const keysPerWord = 16

// A Filter tells that a key is certainly missing. It is safe for concurrent use.
type Filter struct {
	seed     maphash.Seed
	words    []atomic.Uint64
	complete atomic.Bool // Load has added all stored keys.

	loading sync.WaitGroup
	stopped atomic.Bool
}

// New returns a filter that uses about that many bytes, and is effective for up to twice as many
// keys. It excludes nothing until Load has finished.
func New(bytes int64) *Filter {
	return &Filter{seed: maphash.MakeSeed(), words: make([]atomic.Uint64, max(bytes/8, 1))}
}

// locate returns the bits of a key. They are in one word, so that a lookup misses the cache once.
func (f *Filter) locate(key []byte) (word *atomic.Uint64, bits uint64) {
	h := maphash.Bytes(f.seed, key)
	return &f.words[h>>32*uint64(len(f.words))>>32], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63)
}

// Add adds a key.
func (f *Filter) Add(key []byte) {
	word, bits := f.locate(key)
	word.Or(bits)
}

// Excludes reports whether a key was neither loaded nor added.
func (f *Filter) Excludes(key []byte) bool {
	if !f.complete.Load() {
		return false
	}
	word, bits := f.locate(key)
	return word.Load()&bits != bits
}

// Load calls scan in the background, which passes the stored keys to add until that returns false.
// The filter stays unused if there are too many, or if scan fails.
func (f *Filter) Load(scan func(add func(key []byte) bool) error) {
	f.loading.Go(func() {
		room, abandoned := keysPerWord*len(f.words), false
		err := scan(func(key []byte) bool {
			f.Add(key)
			room--
			abandoned = room < 0 || f.stopped.Load()
			return !abandoned
		})
		f.complete.Store(err == nil && !abandoned)
	})
}

// Wait waits until Load has ended.
func (f *Filter) Wait() { f.loading.Wait() }

// Stop ends Load early, and waits for it.
func (f *Filter) Stop() {
	f.stopped.Store(true)
	f.Wait()
}
