package state

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
)

const (
	filterWords = 1 << 19 // 4 MiB
	// maxFilterKeys is the number of keys from which the filter lets a sixth of all lookups pass.
	maxFilterKeys = 16 * filterWords
)

// A keyFilter is a Bloom filter of all keys of a database. Half of a service's lookups are for new
// streams and causes, and Pebble searches its memtables and every level before it gives up.
type keyFilter struct {
	seed     maphash.Seed
	words    []atomic.Uint64
	complete atomic.Bool // it has the keys that were stored when the database was opened

	loading sync.WaitGroup
	stopped atomic.Bool
}

// locate returns the bits of a key. They are in one word, so that a lookup misses the cache once.
func (f *keyFilter) locate(key []byte) (word *atomic.Uint64, bits uint64) {
	h := maphash.Bytes(f.seed, key)
	return &f.words[h>>32%filterWords], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63)
}

// add must be called before the key is written.
func (f *keyFilter) add(key []byte) {
	word, bits := f.locate(key)
	word.Or(bits)
}

func (f *keyFilter) excludes(key []byte) bool {
	if !f.complete.Load() {
		return false
	}
	word, bits := f.locate(key)
	return word.Load()&bits != bits
}

// load adds the keys that tx sees, in the background. The filter stays unused if there are too
// many, or if they cannot be read.
func (f *keyFilter) load(tx *Tx) {
	f.seed, f.words = maphash.MakeSeed(), make([]atomic.Uint64, filterWords)
	f.add([]byte{spaceVersion}) // Reset writes it without a transaction.
	f.loading.Go(func() {
		defer tx.Discard()
		keys := 0
		for key := range tx.scan([]byte{0}, []byte{0xff}) {
			if keys++; keys > maxFilterKeys || f.stopped.Load() {
				return
			}
			f.add(key)
		}
		f.complete.Store(tx.Err() == nil)
	})
}

// stop ends the load, if it has not finished.
func (f *keyFilter) stop() {
	f.stopped.Store(true)
	f.loading.Wait()
}
