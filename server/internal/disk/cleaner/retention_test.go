package cleaner

import (
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

// TestRetention applies retention to ten batches of 1,000 bytes that are 10 to 1 minutes old.
func TestRetention(t *testing.T) {
	for _, test := range []struct {
		name, configs string
		prepare       func(*testNode)
		want          record.Offset
	}{
		{name: "by time", configs: "retention.ms=270000", want: 6},
		{name: "everything is too old", configs: "retention.ms=1000", want: 10},
		{name: "nothing is too old", configs: "retention.ms=660000"},
		{name: "no limit", configs: "retention.ms=-1"},
		{name: "by size", configs: "retention.bytes=3000", want: 7},
		{name: "at least the limit stays", configs: "retention.bytes=3001", want: 6},
		{name: "at the limit", configs: "retention.bytes=10000"},
		{name: "a limit of 0", configs: "retention.bytes=0", want: 10},
		{name: "the time is stricter", configs: "retention.ms=90000 retention.bytes=3000", want: 9},
		{name: "the size is stricter", configs: "retention.ms=270000 retention.bytes=3000", want: 7},
		{name: "compacted only", configs: "retention.ms=1000 cleanup.policy=compact"},
		{name: "compacted and deleted", configs: "retention.ms=1000 cleanup.policy=compact,delete", want: 10},
		{name: "event store", configs: "eventstore.enable=true", prepare: func(n *testNode) { n.skip(1000 * time.Hour) }},
		{name: "follower", configs: "retention.ms=1000", prepare: func(n *testNode) { n.shard.following = true }},
		{name: "unknown time", configs: "retention.ms=1000 retention.bytes=8000", prepare: (*testNode).loseTime, want: 2},
	} {
		withNode(t, test.name, func(_ *testing.T, n *testNode) {
			p := n.create("t", test.configs)
			for range 10 {
				p.writeBatches(1, 1000)
				n.skip(time.Minute)
			}
			if test.prepare != nil {
				test.prepare(n)
			}
			n.cleaner.applyRetention()
			p.wantStart(test.want)
		})
	}
}

// The cleaner keeps the size of a partition from pass to pass. It has to notice every change.
func TestRetentionOverSeveralPasses(t *testing.T) {
	for _, test := range []struct {
		name   string
		change func(*testNode, testPartition) // after offsets 5 to 9 were left
		want   record.Offset
	}{
		{"nothing", func(*testNode, testPartition) {}, 5},
		{"new records", func(_ *testNode, p testPartition) { p.writeBatches(3, 1000) }, 8},
		{"deleted records", func(_ *testNode, p testPartition) {
			p.deleteBefore(8)
			p.writeBatches(3, 1000)
		}, 8},
		{"a lower limit", func(n *testNode, _ testPartition) { n.alter("t", "retention.bytes=2000") }, 8},
		{"compaction", func(n *testNode, p testPartition) {
			p.write("0005=v 0006=v 0007=v")
			n.compact()
		}, 5},
		{"a removal that timed out", func(n *testNode, p testPartition) {
			p.writeBatches(2, 1000)
			n.shard.before["AdvanceLogStarts"] = func() error { return apierr.ErrTimedOut }
			n.cleaner.applyRetention()
		}, 7},
		{"a removal that is committed a pass late", func(n *testNode, p testPartition) {
			p.writeBatches(2, 1000)
			n.shard.before["AdvanceLogStarts"] = func() error { return apierr.ErrTimedOut }
			n.cleaner.applyRetention()
			n.alter("t", "retention.bytes=20000")
			p.writeBatches(4, 1000)
			n.cleaner.applyRetention()
			p.deleteBefore(7)
			n.alter("t", "retention.bytes=5000")
		}, 11},
	} {
		withNode(t, test.name, func(_ *testing.T, n *testNode) {
			p := n.create("t", compacted+",delete retention.bytes=5000")
			p.writeBatches(10, 1000)
			n.cleaner.applyRetention()
			p.wantStart(5)
			test.change(n, p)
			n.cleaner.applyRetention()
			p.wantStart(test.want)
		})
	}
}

// Each pass follows a removal at the start, and a rewrite that joins counted runs with new ones.
func TestRetentionKeepsItsSumsOverRewrites(t *testing.T) {
	withNode(t, "near the end", func(t *testing.T, n *testNode) {
		p := n.create("t", "retention.bytes=100000")
		for range 10 {
			p.writeBatches(10, 1000)
			n.cleaner.applyRetention()
		}
		for pass := range record.Offset(5) {
			p.writeBatches(10, 1000)
			runs := p.runs()
			p.move(runs[len(runs)-12 : len(runs)-8]...)
			before := n.cleaner.countedRuns
			n.cleaner.applyRetention()
			p.wantStart(10 * (pass + 1))
			if counted := n.cleaner.countedRuns - before; counted > 30 {
				t.Errorf("pass %d counted %d runs", pass, counted)
			}
		}
	})
}

func TestPeriodicPass(t *testing.T) {
	withNode(t, "records, producers and segments", func(t *testing.T, n *testNode) {
		p := n.create("t", "retention.ms=90000")
		segment := n.spread(p, 1, 1000)[0]
		n.leaveBehind()
		n.cleaner.config.RetentionInterval = time.Minute
		n.cleaner.Start()
		time.Sleep(time.Minute + time.Second)
		p.wantStart(0)
		time.Sleep(time.Minute)
		n.cleaner.Close()
		if p.wantStart(1); n.hasSegment(segment) || len(n.shard.idleSince) != 1 {
			t.Errorf("the segment stays: %t; producers expired %d times", n.hasSegment(segment), len(n.shard.idleSince))
		}
	})
}

func TestProducerExpiry(t *testing.T) {
	withNode(t, "every 24th of the expiry", func(t *testing.T, n *testNode) {
		n.alter("", "producer.id.expiration.ms=24000")
		start := n.now().UnixMilli()
		for range 5 {
			n.cleaner.expireProducers()
			time.Sleep(time.Second / 2)
		}
		if want := []int64{start - 24_000, start - 23_000, start - 22_000}; !slices.Equal(n.shard.idleSince, want) {
			t.Errorf("expired producers that are idle since %v, want %v", n.shard.idleSince, want)
		}
	})
	withNode(t, "unknown time", func(t *testing.T, n *testNode) {
		n.loseTime()
		if n.cleaner.expireProducers(); len(n.shard.idleSince) > 0 {
			t.Error("producers expired")
		}
	})
}
