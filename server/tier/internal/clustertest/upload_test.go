package clustertest

import (
	"os"
	"sync/atomic"
	"testing"
	"time"
)

// The site's slices are so small that each record leaves its partition behind.
func TestUploadsWidenWhenBehind(t *testing.T) {
	const partitions, widest = 24, 1 + 8 // The node has one shard.
	eachSite(t, map[string]int64{"a wide link": widest, "a link on which parallel uploads fail": 1}, func(s *site, capacity int64) {
		var running atomic.Int64
		var reached atomic.Bool
		s.onSlice = func() error {
			if n := running.Add(1); n == widest {
				reached.Store(true)
			} else if n > widest {
				s.t.Errorf("%d uploads run at once", n)
			}
			defer running.Add(-1)
			time.Sleep(time.Second / 10)
			isFull := running.Load() > capacity
			if time.Sleep(time.Second / 10); isFull {
				return os.ErrDeadlineExceeded
			}
			return nil
		}
		s.start(1)
		s.createWith(partitions)
		s.write()
		time.Sleep(3 * settled)
		s.wantSlices("share", partitions)
		if s.wantAllRecords(); !reached.Load() {
			s.t.Errorf("the node never ran %d uploads at once", widest)
		}
	})
}
