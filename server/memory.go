package server

import (
	"io/fs"
	"math"
	"os"
	"runtime/debug"

	"github.com/stela-db/stela/server/internal/freememory"
)

// FreeMemory is the Config.RecentBytes that only the free memory and an eighth of Go's memory limit
// bound. Where the free memory is unknown, it means none.
const FreeMemory = math.MaxInt64

// minMemoryDefault is the smallest default, in bytes, however low the memory limit is.
const minMemoryDefault = 1 << 20

// memoryLimit returns the least of GOMEMLIMIT, the limits of the control groups and the machine's memory.
func memoryLimit(root fs.FS) int64 { return min(goMemoryLimit(), freememory.Limit(root)) }

// memoryDefault returns that many bytes, or the memory that the process may use divided by parts if that is less:
// on a small machine, caches must not take the memory that requests need.
func memoryDefault(bytes, parts int64) int64 {
	return partOf(memoryLimit(os.DirFS("/")), bytes, parts)
}

// goMemoryLimit returns GOMEMLIMIT. A negative argument leaves it as it is.
func goMemoryLimit() int64 { return debug.SetMemoryLimit(-1) }

func partOf(limit, bytes, parts int64) int64 {
	if limit == math.MaxInt64 {
		return bytes
	}
	return max(minMemoryDefault, min(bytes, limit/parts))
}

// pooledBufferBytes is how much free frame memory a node keeps for reuse.
func pooledBufferBytes() int64 { return memoryDefault(32<<20, 16) }

// httpBytesInFlight is httpapi.Config.MaxBytesInFlight. Two of the largest bodies always fit.
func httpBytesInFlight() int { return int(max(8<<20, memoryDefault(64<<20, 16))) }

// spareLimit returns log.Config.SpareLimit.
func (c Config) spareLimit() func(held int64) int64 {
	if c.RecentBytes <= 0 {
		return nil
	}
	most, fallback := c.RecentBytes, c.RecentBytes
	if most == FreeMemory {
		most, fallback = partOf(goMemoryLimit(), most, 8), 0 // The free memory takes control groups into account.
	}
	logged := false
	return func(held int64) int64 {
		spare, err := freememory.Spare(c.System)
		if err == nil {
			return min(most, freememory.Share(spare, held))
		}
		if !logged {
			logged = true
			c.Logger.Info("free memory is unknown, so only --recent-cache-bytes sizes the recent cache", "bytes", fallback, "error", err)
		}
		return fallback
	}
}
