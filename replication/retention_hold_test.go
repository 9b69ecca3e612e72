package replication

import (
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
)

func TestDiscard(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		g := &Group{retention: retentionHolds{holds: map[int32]retentionHold{}}}
		keep := func(node int32, index, want record.Index) {
			t.Helper()
			if lacks := g.retention.hold(node, index); lacks != want {
				t.Errorf("node %d at %d: the log is complete from %d on, wanted %d", node, index, lacks, want)
			}
		}
		discard := func(before record.Index, force, want bool) {
			t.Helper()
			if got := g.TryDiscard(before, force); got != want {
				t.Errorf("discard what was live before %d: %v", before, got)
			}
		}
		keep(2, 100, 0)
		keep(3, 200, 0)
		discard(100, false, true) // no longer live at 100
		discard(101, false, false)
		g.retention.release(2)
		discard(150, false, true)
		keep(2, 100, 150) // too late: the node needs a newer snapshot
		discard(201, false, false)
		discard(201, true, true) // the limit is exceeded
		discard(300, false, true)
		keep(3, 200, 300)
		keep(3, 300, 300)
		discard(301, false, false)
		pass(retentionHoldTTL + time.Second) // the hold expires
		discard(301, false, true)
		keep(3, 300, 301)
	})
}
