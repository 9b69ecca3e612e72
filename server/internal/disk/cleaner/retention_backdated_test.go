package cleaner

import (
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
)

func TestRetentionLeavesBackdatedRecordsForADay(t *testing.T) {
	withNode(t, "one for each hour", func(_ *testing.T, n *testNode) {
		const hours = 20
		p, storedAt := n.create("t", ""), map[record.Offset]int64{}
		for offset := range record.Offset(hours) {
			b := record.NewBuilder()
			b.Add(n.now().AddDate(0, 0, -8).UnixMilli(), nil, nil, nil)
			batch, err := b.AppendBatch(nil, nil)
			n.check(err)
			p.store(batch)
			storedAt[offset] = n.now().UnixMilli()
			n.skip(time.Hour)
		}
		p.shard.update(p.id, func(state *fakePartition) { state.storedAt = storedAt })
		n.skip((24-hours)*time.Hour - time.Minute)
		for gone := record.Offset(0); gone < hours-3; gone += 3 {
			n.cleaner.applyRetention()
			p.wantStart(gone)
			n.skip(3 * time.Hour)
		}
		n.alter("t", "retention.bytes=0")
		n.cleaner.applyRetention()
		p.wantStart(hours)
	})
}
