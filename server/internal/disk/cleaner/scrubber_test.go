package cleaner

import (
	"log/slog"
	"testing"
	"time"
)

func TestScrubberPace(t *testing.T) {
	const rate = 1 << 20 // one read per second
	withNode(t, "a pass, a pause and another pass", func(t *testing.T, n *testNode) {
		n.roll()
		n.roll()
		off, on := NewScrubber(n.log, 0, slog.New(&n.logged)), NewScrubber(n.log, rate, slog.New(&n.logged))
		for _, s := range []*Scrubber{off, on} {
			s.Start()
			defer s.Close()
		}
		checkedAfter := func(d time.Duration) int64 {
			time.Sleep(d)
			return n.log.Stats().Checked
		}
		early, pass := checkedAfter(scrubDelay+1500*time.Millisecond), checkedAfter(time.Minute)
		resting, again := checkedAfter(scrubInterval/2), checkedAfter(scrubInterval/2)
		if early > segmentBytes || pass < 3*segmentBytes/2 || resting != pass || again != 2*pass {
			t.Errorf("checked %d bytes with one read, %d in the pass, %d during the pause and %d after it", early, pass, resting, again)
		}
	})
}
