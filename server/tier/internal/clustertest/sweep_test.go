package clustertest

import (
	"testing"
	"time"
)

func TestLongSweepIsNoFailure(t *testing.T) {
	eachSite(t, map[string]time.Duration{"slow deletions": 45 * time.Second}, func(s *site, delay time.Duration) {
		const slices = 3
		s.start(1)
		s.createWith(1)
		for range slices {
			s.write()
		}
		s.wantSlices("share", slices)
		s.deleteDelay.Store(int64(delay))
		s.deleteTopic()
		for range slices * delay / settled {
			time.Sleep(settled)
			s.wantHealth(`"healthy"`)
		}
		s.wantSlices("share", 0)
	})
}
