package cleaner

import (
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

func TestRetentionKeepsUndatedRecordsUnlessAnOldOneFollows(t *testing.T) {
	for batches, want := range map[string]record.Offset{
		"old undated":             1,
		"old old undated undated": 2,
		"old undated new":         1,
		"old undated old undated": 3,
		"old undated older":       3,
		"undated undated":         0,
		"undated new":             0,
		"undated old new":         2,
		"undated old undated":     2,
		"old older new":           2,
	} {
		withNode(t, batches, func(_ *testing.T, n *testNode) {
			p := n.create("t", "retention.ms=60000")
			for kind := range strings.FieldsSeq(batches) {
				n.skip(time.Second)
				now, b := n.now().UnixMilli(), record.NewBuilder()
				b.Add(map[string]int64{"older": now - 200_000, "old": now - 100_000, "new": now, "undated": -1}[kind], nil, nil, nil)
				batch, err := b.AppendBatch(nil, nil)
				n.check(err)
				p.store(batch)
			}
			for range 2 {
				n.cleaner.applyRetention()
				p.wantStart(want)
			}
			n.alter("t", "retention.bytes=0")
			n.cleaner.applyRetention()
			p.wantStart(p.state().end)
		})
	}
}

func TestRetentionKeepsGatheredUndatedRecords(t *testing.T) {
	withGathering(t, "behind a dated one", "retention.ms=86400000", func(_ *testing.T, n *testNode, p testPartition) {
		p.scatter(1)
		n.skip(2 * time.Hour)
		p.scatter(1)
		n.skip(23 * time.Hour)
		for range mergedRuns {
			b := record.NewBuilder()
			b.Add(-1, nil, nil, nil)
			batch, err := b.AppendBatch(nil, nil)
			n.check(err)
			p.store(batch)
			n.filler.writeBatches(1, 4<<10)
		}
		p.wantRunsAfter(gatherTurn, 2+mergedRuns)
		p.wantRunsAfter(gatherIdleTime, 2)
		n.skip(2 * time.Hour)
		n.cleaner.applyRetention()
		p.wantStart(1)
	})
}

func TestRetentionKeepsASliceThatEndsUndated(t *testing.T) {
	withNode(t, "behind an older run", func(t *testing.T, n *testNode) {
		p := n.create("t", "")
		for range 2 {
			n.skip(time.Second)
			p.writeBatches(1, 200)
		}
		runs, err := n.cleaner.config.Index.Runs(p.id, 1, 1, nil)
		n.check(err)
		slice, rows := runs[0], n.cleaner.config.Index.NewBatch()
		defer rows.Close()
		slice.Position, slice.Bytes = index.ColdUndated, 8<<20
		rows.ReplaceRuns(slice)
		n.check(rows.Commit())
		if end, err := n.cleaner.stopAtUndated(p.shard, p.id, 0, 2); end != 1 || err != nil {
			t.Errorf("records expire up to offset %d, want 1: %v", end, err)
		}
	})
}
