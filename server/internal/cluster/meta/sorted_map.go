package meta

import (
	"cmp"
	"iter"
	"slices"
)

// chunkPairs is the maximum number of pairs in a chunk. A change copies one chunk and the list of
// chunks, so in a map of n pairs it copies about chunkPairs + n/chunkPairs elements.
const chunkPairs = 128

// A sortedMap is an immutable sorted map: a list of chunks of pairs. put and remove return a new map, which shares all
// chunks but those that changed.
type sortedMap[K cmp.Ordered, V any] struct {
	chunks [][]pair[K, V] // none is empty
	count  int
}

type pair[K cmp.Ordered, V any] struct {
	key   K
	value V
}

// chunk returns the index of the last chunk whose first key is at most key, or 0.
func (s *sortedMap[K, V]) chunk(key K) int {
	n, found := slices.BinarySearchFunc(s.chunks, key, func(c []pair[K, V], key K) int { return cmp.Compare(c[0].key, key) })
	if found || n == 0 {
		return n
	}
	return n - 1
}

func search[K cmp.Ordered, V any](chunk []pair[K, V], key K) (int, bool) {
	return slices.BinarySearchFunc(chunk, key, func(p pair[K, V], key K) int { return cmp.Compare(p.key, key) })
}

// get returns the value of key.
func (s *sortedMap[K, V]) get(key K) (value V, ok bool) {
	if len(s.chunks) == 0 {
		return value, false
	}
	chunk := s.chunks[s.chunk(key)]
	i, found := search(chunk, key)
	if !found {
		return value, false
	}
	return chunk[i].value, true
}

// floor returns the pair with the largest key that is at most key.
func (s *sortedMap[K, V]) floor(key K) (found pair[K, V], ok bool) {
	if len(s.chunks) == 0 {
		return found, false
	}
	chunk := s.chunks[s.chunk(key)]
	i, exact := search(chunk, key)
	if exact {
		return chunk[i], true
	}
	if i == 0 {
		return found, false
	}
	return chunk[i-1], true
}

// from yields the pairs whose key is at least key, in order.
func (s *sortedMap[K, V]) from(key K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if len(s.chunks) == 0 {
			return
		}
		n := s.chunk(key)
		i, _ := search(s.chunks[n], key)
		for ; n < len(s.chunks); n, i = n+1, 0 {
			for ; i < len(s.chunks[n]); i++ {
				if !yield(s.chunks[n][i].key, s.chunks[n][i].value) {
					return
				}
			}
		}
	}
}

// all yields every pair in order.
func (s *sortedMap[K, V]) all() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, chunk := range s.chunks {
			for _, p := range chunk {
				if !yield(p.key, p.value) {
					return
				}
			}
		}
	}
}

// put returns a map in which key has the value.
func (s sortedMap[K, V]) put(key K, value V) sortedMap[K, V] {
	if len(s.chunks) == 0 {
		return sortedMap[K, V]{chunks: [][]pair[K, V]{{{key, value}}}, count: 1}
	}
	n := s.chunk(key)
	i, found := search(s.chunks[n], key)
	chunks := make([][]pair[K, V], len(s.chunks), len(s.chunks)+1)
	copy(chunks, s.chunks)
	if found {
		chunks[n] = slices.Clone(chunks[n])
		chunks[n][i].value = value
		return sortedMap[K, V]{chunks: chunks, count: s.count}
	}
	grown := make([]pair[K, V], 0, len(chunks[n])+1)
	grown = append(append(append(grown, chunks[n][:i]...), pair[K, V]{key, value}), chunks[n][i:]...)
	chunks[n] = grown
	if len(grown) > chunkPairs {
		half := len(grown) / 2
		if i == len(grown)-1 && n == len(chunks)-1 {
			half = len(grown) - 1 // Keys that are added in ascending order fill their chunks.
		}
		chunks[n] = grown[:half:half]
		chunks = slices.Insert(chunks, n+1, slices.Clone(grown[half:]))
	}
	return sortedMap[K, V]{chunks: chunks, count: s.count + 1}
}

// remove returns a map without key.
func (s sortedMap[K, V]) remove(key K) sortedMap[K, V] {
	if len(s.chunks) == 0 {
		return s
	}
	n := s.chunk(key)
	i, found := search(s.chunks[n], key)
	if !found {
		return s
	}
	chunks := slices.Clone(s.chunks)
	shrunk := slices.Concat(chunks[n][:i], chunks[n][i+1:])
	switch {
	case len(shrunk) == 0:
		chunks = slices.Delete(chunks, n, n+1)
	case n+1 < len(chunks) && len(shrunk)+len(chunks[n+1]) <= chunkPairs/2:
		chunks[n] = slices.Concat(shrunk, chunks[n+1])
		chunks = slices.Delete(chunks, n+1, n+2)
	default:
		chunks[n] = shrunk
	}
	return sortedMap[K, V]{chunks: chunks, count: s.count - 1}
}
