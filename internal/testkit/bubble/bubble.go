// Package bubble runs tests in virtual time.
package bubble

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// Test is synctest.Test, on one thread if the race detector is on; so it is not for parallel tests. The timers of a bubble share one
// context of the detector, which crashes when two threads use it at once. The detector checks happens-before, so it finds races on
// one thread too.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if raceEnabled {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, f)
}
