package cleaner

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"
)

var staleLinks = map[string]link{"cut off": cutOff, "lagging": lagging}

// clean runs a pass of retention and a round of compaction.
func (n *testNode) clean() {
	n.cleaner.applyRetention()
	n.compact()
}

// A config is relaxed, and the node does not hear of it. Without the change, records go.
func TestStaleMetadataRemovesNothing(t *testing.T) {
	const all = "0:a=1 1:a=2 2:b= 3:c=1"
	for _, test := range []struct{ name, configs, topic, change string }{
		{"retention.ms", "retention.ms=60000", "t", "retention.ms=-1"},
		{"longer retention.ms", "retention.ms=60000", "t", "retention.ms=7200000"},
		{"retention.bytes", "retention.ms=-1 retention.bytes=1", "t", "retention.bytes=-1"},
		{"delete to compact", "retention.ms=60000", "t", "cleanup.policy=compact"},
		{"the default retention", "", "", "log.retention.ms=-1"},
		{"compact to delete", compacted, "t", "cleanup.policy=delete"},
		{"min.compaction.lag.ms", compacted, "t", "min.compaction.lag.ms=7200000"},
	} {
		run := func(n *testNode, state link, changed bool) testPartition {
			n.alter("", "log.retention.ms=60000")
			p := n.create("t", test.configs)
			if strings.HasPrefix(test.configs, compacted) {
				n.alter("t", "retention.ms=-1")
			}
			p.write("a=1 a=2 b= c=1")
			if n.link = state; changed {
				n.alter(test.topic, test.change)
			}
			n.skip(time.Hour)
			n.clean()
			return p
		}
		withNode(t, test.name+"/unchanged", func(t *testing.T, n *testNode) {
			if p := run(n, lagging, false); p.read() == all {
				t.Error("no record was removed")
			}
		})
		for name, state := range staleLinks {
			withNode(t, test.name+"/"+name, func(_ *testing.T, n *testNode) {
				p := run(n, state, true)
				p.wantRecords(all)
				n.link = lagging
				n.clean() // the node catches up
				n.clean()
				p.wantRecords(all)
			})
		}
	}
}

func TestStaleMetadataKeepsTombstones(t *testing.T) {
	for name, state := range staleLinks {
		withNode(t, name, func(_ *testing.T, n *testNode) {
			p := n.create("t", compacted+" delete.retention.ms=1000")
			p.write("a=1 a= b=1")
			n.compact()
			n.link = state
			n.alter("t", "delete.retention.ms=7200000")
			p.write("c=1")
			n.skip(time.Hour)
			n.compact()
			p.wantRecords("1:a= 2:b=1 3:c=1")
		})
	}
}

func TestStaleMetadataKeepsProducers(t *testing.T) {
	for name, state := range staleLinks {
		withNode(t, name, func(t *testing.T, n *testNode) {
			n.alter("", "producer.id.expiration.ms=1000")
			n.link = state
			n.alter("", "producer.id.expiration.ms=3600000")
			n.cleaner.expireProducers()
			n.link = lagging
			n.cleaner.expireProducers()
			if want := []int64{n.now().Add(-time.Hour).UnixMilli()}; !slices.Equal(n.shard.idleSince, want) {
				t.Errorf("expired producers that are idle since %v, want %v", n.shard.idleSince, want)
			}
		})
	}
}

// A pass can take long. It ends at the first entry after a change, whether or not the node hears of it.
func TestChangeDuringCompaction(t *testing.T) {
	for name, state := range map[string]link{"connected": connected, "lagging": lagging, "cut off": cutOff} {
		withNode(t, name, func(t *testing.T, n *testNode) {
			p := n.create("t", compacted)
			for i := range 30 {
				p.write(fmt.Sprintf("%d=old,%d=new+", i, i))
			}
			var atChange string
			n.shard.after["Rewrite"] = then(func() {
				n.link, atChange = state, p.read()
				n.alter("t", "cleanup.policy=delete")
			})
			n.compact()
			if p.wantRecords(atChange); !strings.Contains(atChange, "old") {
				t.Error("one entry compacted everything")
			}
		})
	}
}

// A node that is cut off says why it cleans nothing, waits for the controller once per pass, reads
// nothing in vain, and continues when the controller responds again.
func TestCleaningWaitsForTheController(t *testing.T) {
	withNode(t, "retention and compaction", func(t *testing.T, n *testNode) {
		expiring, first, second := n.create("t", "retention.ms=1"), n.create("u", compacted), n.create("v", compacted)
		for _, p := range []testPartition{expiring, first, second} {
			p.write("a=1 a=2")
		}
		n.skip(time.Second)
		n.link = cutOff
		n.clean()
		if warnings, calls := n.logged.take(slog.LevelWarn), n.shard.calls; len(warnings) != 2 || calls["ConfirmedView"] != 2 || calls["ReadRun"] > 0 {
			t.Errorf("warnings %q after calls %v", warnings, calls)
		}
		n.link = connected
		n.clean()
		expiring.wantRecords("")
		first.wantRecords("1:a=2")
		second.wantRecords("1:a=2")
	})
	withNode(t, "relocation", func(t *testing.T, n *testNode) { // a copy depends on whether the topic has streams
		p := n.create("t", "")
		segments := n.spread(p, 2, 1000)
		n.link = cutOff
		if n.compactor.relocateSegments(); !p.isIn(segments[0]) || n.shard.calls["ConfirmedView"] != 1 {
			t.Errorf("runs %v after calls %v", p.runs(), n.shard.calls)
		}
		n.link = connected
		if n.compactor.relocateSegments(); p.isIn(segments[0]) || p.isIn(segments[1]) {
			t.Errorf("runs %v", p.runs())
		}
	})
}
