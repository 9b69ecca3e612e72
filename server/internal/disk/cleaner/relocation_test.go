package cleaner

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stela-db/stela/log"
)

// spread writes about that many bytes of a partition into each of some segments, in which all else
// is dead. It returns their numbers.
func (n *testNode) spread(p testPartition, count, bytes int) (segments []int64) {
	for range count {
		p.writeBatches(bytes/1000, 1000)
		segments = append(segments, n.roll())
	}
	return segments
}

// TestRelocation looks at one segment of about 60 kB.
func TestRelocation(t *testing.T) {
	const events = "eventstore.enable=true"
	producers := func(bytesPerSecond, limit float64, usedShare uint64) func(*testNode) {
		return func(n *testNode) {
			n.ingest = bytesPerSecond
			n.setLimit(limit)
			n.disk.usedShare.Store(usedShare)
			n.compactor.ingestRate()
			time.Sleep(ingestWindow)
		}
	}
	for _, test := range []struct {
		name, configs string
		live          int
		prepare       func(*testNode)
		moves         bool
	}{
		{"mostly dead", "", 12_000, nil, true},
		{"a third is live", "", 20_000, nil, true},
		{"two thirds are live", "", 38_000, nil, false},
		{"two thirds on a crowded disk", "", 38_000, producers(0, 1e300, 80), true},
		{"a recent segment", "", 1000, func(n *testNode) { n.compactor.config.RelocationDistance = 2 }, false},
		{"follower", "", 1000, func(n *testNode) { n.shard.following = true }, false},
		{"full disk", "", 1000, func(n *testNode) { n.disk.fill() }, true},
		{"a node has no room for copies", "", 1000, func(n *testNode) {
			n.compactor.config.Pressure = func(context.Context) log.Pressure { return log.DiskExhausted }
		}, false},
		{"deleted topic", "", 1000, func(n *testNode) { n.delete("t") }, false},
		{"events", events, 3000, nil, true},
		{"versions count as live", events, 3000, func(n *testNode) { n.shard.versionBytes = 40_000 }, false},
		// Copies must become twice as dense, although producers write into the same segments.
		{"20 % beside slow producers", "", 12_000, producers(10e6, 1e300, 10), true},
		{"13 % beside fast producers", "", 8000, producers(100e6, 1e300, 10), false},
		{"3 % beside fast producers", "", 2000, producers(100e6, 1e300, 10), true},
		{"13 % with a low limit", "", 8000, producers(360e3, 120e3, 10), false},
		{"3 % with a low limit", "", 2000, producers(360e3, 120e3, 10), true},
		{"20 % on a crowded disk", "", 12_000, producers(100e6, 1e300, 90), true},
	} {
		withNode(t, test.name, func(t *testing.T, n *testNode) {
			p := n.create("t", test.configs)
			segment, records := n.spread(p, 1, test.live)[0], p.read()
			if test.prepare != nil {
				test.prepare(n)
			}
			if n.compactor.relocateSegments(); p.isIn(segment) == test.moves {
				t.Errorf("records moved: %t, want %t", !test.moves, test.moves)
			}
			p.wantRecords(records)
			if test.configs == events && test.moves && !bytes.Equal(n.shard.commands, []byte{0, 1, 2}) {
				t.Errorf("the commands of runs %v were moved, want those of all three", n.shard.commands)
			}
		})
	}
}

func TestRelocationOfMovedPartitions(t *testing.T) {
	for name, configs := range map[string]string{"records": "", "events": "eventstore.enable=true"} {
		withNode(t, name, func(t *testing.T, n *testNode) {
			p := n.create("t", configs)
			segment := n.spread(p, 1, 20_000)[0]
			p.move(p.runs()[15:]...)
			p.move(p.runs()[:10]...)
			records := p.read()
			if n.compactor.relocateSegments(); p.isIn(segment) || n.compactor.Stats().WrittenBytes/1000 != 5 {
				t.Errorf("%+v, want the five remaining runs moved", n.compactor.Stats())
			}
			p.wantRecords(records)
		})
	}
}

func TestRelocationRechecks(t *testing.T) {
	withNode(t, "records that expire", func(t *testing.T, n *testNode) {
		p, expiring := n.create("t", ""), n.create("expiring", "")
		expiring.writeBatches(8, 5000)
		segment := n.spread(p, 1, 1000)[0]
		for range 2 { // the pause is a minute, then two
			n.compactor.relocateSegments()
			time.Sleep(relocationInterval)
		}
		expiring.deleteBefore(8)
		for _, stays := range []bool{true, false} {
			if n.compactor.relocateSegments(); p.isIn(segment) != stays {
				t.Errorf("records stay: %t, want %t", !stays, stays)
			}
			time.Sleep(relocationInterval)
		}
	})
	withNode(t, "a deletion ends the pause", func(t *testing.T, n *testNode) {
		p := n.create("t", "")
		n.create("large", "").writeBatches(8, 5000)
		segment := n.spread(p, 1, 1000)[0]
		n.compactor.relocateSegments()
		n.delete("large")
		if n.compactor.relocateSegments(); p.isIn(segment) {
			t.Error("the records stay")
		}
	})
	withNode(t, "a full disk frees the emptiest segment first", func(t *testing.T, n *testNode) {
		p := n.create("t", "")
		fuller, emptier := n.spread(p, 1, 35_000)[0], n.spread(p, 1, 2000)[0]
		n.disk.fill()
		if n.compactor.relocateSegments(); !p.isIn(fuller) || p.isIn(emptier) {
			t.Errorf("records stay in the fuller: %t, in the emptier: %t", p.isIn(fuller), p.isIn(emptier))
		}
	})
	withNode(t, "a crowded disk keeps a segment with little to free", func(t *testing.T, n *testNode) {
		p := n.create("t", "")
		p.writeBatches(10, 5000)
		segment := n.roll()
		n.disk.usedShare.Store(80)
		if n.compactor.relocateSegments(); !p.isIn(segment) {
			t.Error("the records moved")
		}
	})
	withNode(t, "too many events", func(t *testing.T, n *testNode) {
		n.shard.versionBytes = 40_000
		segment := n.spread(n.create("t", "eventstore.enable=true"), 1, 1000)[0]
		if n.compactor.relocateSegments(); n.compactor.rechecks[segment].pause != eventsPause {
			t.Errorf("the next scan is after %v", n.compactor.rechecks[segment].pause)
		}
	})
}

// On a crowded disk, records move even if producers dilute the copies. Those then rest for an hour.
func TestCopiesRestOnACrowdedDisk(t *testing.T) {
	withNode(t, "beside fast producers", func(t *testing.T, n *testNode) {
		p := n.create("t", "")
		n.ingest = 100e6
		n.compactor.ingestRate()
		n.disk.usedShare.Store(90)
		n.spread(p, 1, 8000)
		n.compactor.relocateSegments()
		n.roll()
		for _, step := range []struct {
			wait   time.Duration
			copies int64
		}{{relocationInterval, 1}, {copiesPause, 2}} {
			time.Sleep(step.wait)
			if n.compactor.relocateSegments(); n.compactor.Stats().WrittenBytes != step.copies*8000 {
				t.Errorf("%+v after %v, want %d copies", n.compactor.Stats(), step.wait, step.copies)
			}
		}
	})
}

func TestRelocationAndCompactionTakeTurns(t *testing.T) {
	withNode(t, "updates during a pass are not moved", func(t *testing.T, n *testNode) {
		p := n.create("t", compacted)
		p.write("a=1")
		n.shard.before["SetCompacted"] = then(func() {
			for i := range 3 {
				p.write(fmt.Sprint("a=", i, "+"))
				n.roll()
			}
		})
		n.compact()
		if n.compactor.relocateSegments(); n.shard.calls["Rewrite"] > 0 {
			t.Errorf("%+v before compaction had its turn", n.compactor.Stats())
		}
	})
	withNode(t, "a slow move is interrupted and continued", func(t *testing.T, n *testNode) {
		p, updated := n.create("t", ""), n.create("u", compacted)
		segment, records := n.spread(p, 1, 14_000)[0], p.read()
		n.setLimit(100)
		n.compactor.config.MaxEntryBytes = 1000
		n.shard.before["Rewrite"] = then(func() { updated.write("a=1 a=2") })
		n.compactor.Start()
		time.Sleep(2 * relocationInterval)
		if updated.wantRecords("1:a=2"); !p.isIn(segment) {
			t.Error("the move was not slow")
		}
		if time.Sleep(10 * relocationInterval); p.isIn(segment) {
			t.Error("the move was not finished")
		}
		p.wantRecords(records)
	})
}
