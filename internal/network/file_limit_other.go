//go:build !unix

package network

import "math"

// FileLimit returns a large number, because this platform has no limit of open files.
func FileLimit() int { return math.MaxInt32 }
