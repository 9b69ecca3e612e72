// Package keyfilter has a Bloom filter of the keys of a database, which saves most lookups of keys that
// do not exist. Pebble has filters too, but searches its memtables and every level before it gives
// up.
package keyfilter

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
)

const (
	// keysPerWord is the load at which a layer lets about 1 % of all missing keys pass.
	keysPerWord = 4
	// maxLayers bounds a filter at 63 times its first size. Further keys overfill the last layer.
	maxLayers = 6
	// maxOverload is the load, relative to keysPerWord, from which a filter is not worth loading.
	maxOverload = 2
)

// A Filter tells that a key is certainly missing. It is safe for concurrent use.
type Filter struct {
	seed     maphash.Seed
	newest   atomic.Pointer[layer]
	maxWords int         // of a layer
	complete atomic.Bool // Load has added all stored keys.

	loading sync.WaitGroup
	stopped atomic.Bool
}

// A layer takes keys until it is full. One of twice the size follows it, so no key has to be added again.
type layer struct {
	words []atomic.Uint64
	keys  atomic.Int64
	older *layer
}

// New returns a filter that begins with about that many bytes, and grows by two to four bytes per key. It
// excludes nothing until Load has finished.
func New(bytes int64) *Filter {
	first := &layer{words: make([]atomic.Uint64, max(bytes/8, 1))}
	f := &Filter{seed: maphash.MakeSeed(), maxWords: len(first.words) << (maxLayers - 1)}
	f.newest.Store(first)
	return f
}

// locate returns the bits of a key. They are in one word, so that a lookup misses the cache once.
func (l *layer) locate(h uint64) (word *atomic.Uint64, bits uint64) {
	return &l.words[h>>32*uint64(len(l.words))>>32], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63) | 1<<(h>>18&63)
}

func (f *Filter) has(h uint64) bool {
	for l := f.newest.Load(); l != nil; l = l.older {
		if word, bits := l.locate(h); word.Load()&bits == bits {
			return true
		}
	}
	return false
}

// Add adds a key.
func (f *Filter) Add(key []byte) {
	h := maphash.Bytes(f.seed, key)
	if f.has(h) {
		return
	}
	l := f.newest.Load()
	word, bits := l.locate(h)
	word.Or(bits)
	if l.keys.Add(1) == int64(keysPerWord*len(l.words)) && len(l.words) < f.maxWords {
		f.newest.Store(&layer{words: make([]atomic.Uint64, 2*len(l.words)), older: l})
	}
}

// Excludes reports whether a key was neither loaded nor added.
func (f *Filter) Excludes(key []byte) bool {
	return f.complete.Load() && !f.has(maphash.Bytes(f.seed, key))
}

// Load calls scan in the background, which passes the stored keys to add until that returns false.
// The filter stays unused if there are too many, or if scan fails.
func (f *Filter) Load(scan func(add func(key []byte) bool) error) {
	f.loading.Go(func() {
		room, abandoned := maxOverload*keysPerWord*2*f.maxWords, false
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
