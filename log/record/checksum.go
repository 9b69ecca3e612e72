package record

import "hash/crc32"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksumStep is what package crc32 takes at a time on amd64: three streams of 1,344 bytes.
const checksumStep = 3 * 1344

// Castagnoli returns the CRC-32C of b, continuing from crc (0 to begin).
//
// Large batches are rarely in the cache when they are checked, and the processor does not foresee those three short streams.
// Prefetching the next step almost doubles the speed.
func Castagnoli(crc uint32, b []byte) uint32 {
	for canPrefetch && len(b) >= 2*checksumStep {
		prefetch(b[checksumStep : 2*checksumStep])
		crc, b = crc32.Update(crc, castagnoli, b[:checksumStep]), b[checksumStep:]
	}
	return crc32.Update(crc, castagnoli, b)
}
