package bubble

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// TestTimersOfManyGoroutines crashes the race detector with synctest.Test: a timer that is already due is run by the goroutine that
// receives from it.
func TestTimersOfManyGoroutines(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	Test(t, func(*testing.T) {
		var goroutines sync.WaitGroup
		for range 8 {
			goroutines.Go(func() {
				for range 20_000 {
					<-time.NewTimer(0).C
				}
			})
		}
		goroutines.Wait()
	})
	if after := runtime.GOMAXPROCS(0); after != before {
		t.Errorf("%d threads after the bubble, %d before it", after, before)
	}
}
