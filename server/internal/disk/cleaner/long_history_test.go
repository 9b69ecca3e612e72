package cleaner

import (
	"testing"

	"github.com/stela-db/stela/log/record"
)

func TestSegmentsOfALongRewrittenHistory(t *testing.T) {
	for name, configs := range map[string]string{"an ordinary topic": "retention.ms=-1", "an event store": "eventstore.enable=true"} {
		withNode(t, name, func(t *testing.T, n *testNode) {
			moved, busy := n.create("moved", configs), n.create("busy", "retention.ms=-1")
			long := moved.batch(record.NewBuilder(), "a=1")
			long.SetLastOffsetDelta(maxSearchedOffsets)
			moved.store(long)
			busy.writeBatches(5, segmentBytes/8)
			segment := n.roll()
			moved.move(moved.runs()...)
			n.roll()
			scans := func() int {
				n.snapshot()
				_, err := n.cleaner.CheckDead(segment)
				n.check(err)
				_, err = n.compactor.newRelocation(n.log.Segments()[0], n.compactor.writers()).findLive()
				n.check(err)
				return n.shard.calls["SummarizeEvents"]
			}
			if got := scans(); got != 0 {
				t.Errorf("a segment that another topic keeps alive was scanned %d times", got)
			}
			busy.deleteBefore(5)
			if got := scans(); got != 2 {
				t.Errorf("%d of 2 searches began at the segment's first record", got)
			}
		})
	}
}
