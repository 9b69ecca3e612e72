package server

import (
	"math"
	"runtime/debug"
)

// minMemoryDefault is the smallest default, in bytes, however low the memory limit is.
const minMemoryDefault = 1 << 20

// memoryDefault returns that many bytes, or the memory limit of Go's runtime (GOMEMLIMIT) divided by parts if that is less:
// on a small machine, caches must not take the memory that requests need.
func memoryDefault(bytes, parts int64) int64 {
	limit := debug.SetMemoryLimit(-1) // a negative limit only returns the present one
	if limit == math.MaxInt64 {
		return bytes
	}
	return max(minMemoryDefault, min(bytes, limit/parts))
}

// pooledBufferBytes is how much free frame memory a node keeps for reuse.
func pooledBufferBytes() int64 { return memoryDefault(32<<20, 16) }
