// Package stack makes short-lived goroutines with deep calls cheaper.
package stack

// Grow gives a goroutine the stack that a fetch, a decision or a call needs. Growing takes time for each
// frame on the stack, so one early step is far cheaper than several deep ones. The collector shrinks the
// stacks of idle goroutines again.
func Grow() { useFrame(0) }

//go:noinline
func useFrame(index uint8) byte {
	if index == 0 { // The frame only has to exist, and the compiler must not know that.
		return 0
	}
	var frame [8 << 10]byte
	frame[index/2] = index
	return frame[index]
}
