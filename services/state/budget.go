package state

import "runtime/debug"

// ampleMemory has room for the full caches and memtables of several databases, and for their garbage.
const ampleMemory = 2 << 30

// fitMemory shrinks the size of a buffer under a low GOMEMLIMIT. The buffers fill only over hours, and the
// garbage collector would then run all the time.
func fitMemory(bytes int64) int64 {
	return max(bytes*min(debug.SetMemoryLimit(-1), ampleMemory)/ampleMemory, bytes/16)
}
