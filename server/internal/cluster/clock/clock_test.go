package clock

import (
	"testing"
	"time"
)

// TestMajority: for all sets of clocks in which a minority is wrong, both times are within those of the right clocks.
func TestMajority(t *testing.T) {
	const off = 1000 * time.Hour
	for nodes := 3; nodes <= 9; nodes++ {
		for wrong := range (nodes + 1) / 2 {
			for ahead := range wrong + 1 {
				var offsets []time.Duration
				for i := range nodes {
					switch {
					case i < ahead:
						offsets = append(offsets, off)
					case i < wrong:
						offsets = append(offsets, -off)
					default:
						offsets = append(offsets, time.Duration(i)*time.Millisecond)
					}
				}
				var b sample
				b.applyMajority(offsets, nodes)
				if !b.hasMajority || b.lowerBoundOffset > time.Second || b.timestampOffset < -time.Second {
					t.Errorf("%d nodes, %d wrong, %d of them ahead: %+v", nodes, wrong, ahead, b)
				}
			}
		}
	}
	var b sample
	if b.applyMajority([]time.Duration{0}, 3); b.hasMajority {
		t.Error("one of three is no majority")
	}
}
