package history

import (
	"testing"
	"time"
)

func TestForkedAfterFollowsTheLastFork(t *testing.T) {
	lineage := Lineage{{ID: 1000}, {ID: 5000}}
	for millis, want := range map[int64]bool{-1: true, 4999: true, 5000: false, 9000: false} {
		at := time.UnixMilli(millis)
		if got := lineage.ForkedAfter(at); got != want {
			t.Errorf("after %d ms: %t, want %t", millis, got, want)
		}
		if lineage[:0].ForkedAfter(at) {
			t.Errorf("the original history has a fork after %d ms", millis)
		}
	}
}
