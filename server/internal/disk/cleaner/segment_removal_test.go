package cleaner

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// leaveBehind makes the present segments older than those that Raft keeps for followers.
func (n *testNode) leaveBehind() {
	for range MinTrailingSegments {
		n.roll()
	}
}

func (n *testNode) snapshot() { n.check(n.replication.Group(n.shard.id).Snapshot()) }

func (n *testNode) wantDead(segment int64, want bool) {
	n.t.Helper()
	if dead, err := n.cleaner.CheckDead(segment); dead != want || err != nil {
		n.t.Errorf("segment %d is dead: %t, want %t: %v", segment, dead, want, err)
	}
}

// TestSegmentRemoval looks at a segment with offsets 0 to 2 of a partition.
func TestSegmentRemoval(t *testing.T) {
	deleted := func(more func(*fakeShard)) func(*testNode, testPartition) {
		return func(n *testNode, p testPartition) {
			p.deleteBefore(3)
			more(n.shard)
		}
	}
	for _, test := range []struct {
		name    string
		change  func(*testNode, testPartition)
		removed bool
	}{
		{"live", func(*testNode, testPartition) {}, false},
		{"partly deleted", func(_ *testNode, p testPartition) { p.deleteBefore(2) }, false},
		{"deleted", deleted(func(*fakeShard) {}), true},
		{"deleted, on a follower", deleted(func(s *fakeShard) { s.following = true }), true},
		{"during a restore", deleted(func(s *fakeShard) { s.restoring = true }), false},
		{"with commands that are not applied", deleted(func(s *fakeShard) { s.unapplied = true }), false},
		{"dropped", func(n *testNode, _ testPartition) {
			n.delete("t")
			n.cleaner.dropDeletedPartitions()
		}, true},
		{"moved", func(_ *testNode, p testPartition) { p.move(p.runs()...) }, true},
		{"all but the first moved", func(_ *testNode, p testPartition) { p.move(p.runs()[1:]...) }, false},
		{"all but the last moved", func(_ *testNode, p testPartition) { p.move(p.runs()[:2]...) }, false},
		{"unknown to the index", func(n *testNode, _ testPartition) { n.check(n.shard.ForgetSegment(1)) }, false},
	} {
		withNode(t, test.name, func(t *testing.T, n *testNode) {
			p := n.create("t", "")
			segment, dead := n.spread(p, 1, 3000)[0], n.roll()
			n.leaveBehind()
			test.change(n, p)
			records := p.read()
			if n.cleaner.RemoveSegments(); n.hasSegment(segment) == test.removed {
				t.Errorf("removed: %t, want %t", !test.removed, test.removed)
			}
			if want := n.shard.restoring || n.shard.unapplied; n.hasSegment(dead) != want {
				t.Errorf("the dead segment after it stays: %t, want %t", !want, want)
			}
			if rows, err := n.index.Segment(segment); test.removed && len(rows) > 0 || err != nil {
				t.Errorf("the index still has %v: %v", rows, err)
			}
			p.wantRecords(records)
		})
	}
}

func TestTrailingSegments(t *testing.T) {
	for full, want := range map[bool]int{false: MinTrailingSegments, true: 1} {
		withNode(t, fmt.Sprint("full disk: ", full), func(t *testing.T, n *testNode) {
			n.leaveBehind()
			n.leaveBehind()
			if full {
				n.disk.fill()
			}
			if n.cleaner.RemoveSegments(); len(n.log.Segments()) != want {
				t.Errorf("%d segments are left, want %d", len(n.log.Segments()), want)
			}
		})
	}
}

// A start reads all segments with entries of a Raft log, so those logs are compacted even if every
// segment is live.
func TestReplayIsBounded(t *testing.T) {
	withNode(t, "live segments", func(t *testing.T, n *testNode) {
		segments := n.spread(n.create("t", ""), MaxReplaySegments+2, 1000)
		n.cleaner.RemoveSegments()
		for id := range record.Shard(2) {
			if last := n.log.Shard(id).LastUpTo(n.log.Active() - MaxReplaySegments); last != 0 {
				t.Errorf("shard %d holds on to entry %d", id, last)
			}
		}
		if got := len(n.log.Segments()); got < len(segments) {
			t.Errorf("%d of %d segments are left", got, len(segments))
		}
	})
}

// A segment that waits for the snapshots of several idle shards, and then for Raft, goes in one
// pass. Retention may outdate the snapshots before the next.
func TestRemovalTakesSnapshotsOfAllShards(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newTestNode(t, 3)
		var partitions []testPartition
		for i := range n.shards {
			partitions = append(partitions, n.create(fmt.Sprint("t", i), ""))
			partitions[i].write("a=1")
		}
		segment := n.roll()
		n.leaveBehind()
		for _, p := range partitions {
			p.deleteBefore(1)
		}
		if n.cleaner.RemoveSegments(); n.hasSegment(segment) {
			t.Error("the segment stays")
		}
	})
}

func TestCheckOfMovedRecords(t *testing.T) {
	const crowded = 80 // At this percentage of the disk, keepsOriginals adds no calls.
	withNode(t, "a move during the check needs another snapshot", func(_ *testing.T, n *testNode) {
		p := n.create("t", "")
		segments := n.spread(p, 2, 1000)
		p.move(p.runs()[0])
		n.shard.after["LastLogStart"] = then(func() { // the filler is checked first
			n.shard.after["LastLogStart"] = then(func() { p.move(p.runs()[1]) })
		})
		for _, dead := range []bool{false, true} {
			n.snapshot()
			n.wantDead(segments[1], dead)
		}
	})
	withNode(t, "events", func(_ *testing.T, n *testNode) {
		p := n.create("t", "eventstore.enable=true")
		segment := n.spread(p, 1, 2000)[0]
		for i, run := range []int{1, 0} {
			p.move(p.runs()[run])
			n.snapshot()
			n.wantDead(segment, i == 1)
		}
	})
	withNode(t, "no search while a snapshot is due", func(t *testing.T, n *testNode) {
		p := n.create("t", "")
		segments := n.spread(p, 2, 1000)
		n.snapshot()
		p.move(p.runs()...)
		n.disk.usedShare.Store(crowded)
		for i, want := range []int{3, 2} { // the filler, the partition, and again after a search
			clear(n.shard.calls)
			if n.wantDead(segments[i], false); n.shard.calls["LastLogStart"] != want {
				t.Errorf("segment %d: calls %v, want %d", segments[i], n.shard.calls, want)
			}
		}
		n.snapshot()
		n.wantDead(segments[1], true)
	})
	for used, most := range map[uint64]int{crowded: 5, 0: 5 + 2} {
		withNode(t, fmt.Sprint("checks resume as partitions leave one by one, at ", used), func(t *testing.T, n *testNode) {
			var partitions []testPartition
			for i := range 20 {
				partitions = append(partitions, n.create(fmt.Sprint("t", i), ""))
				partitions[i].write("a=1")
			}
			n.create("stays", "").write("a=1")
			segment := n.roll()
			n.disk.usedShare.Store(used)
			for _, p := range partitions {
				p.move(p.runs()...)
				n.snapshot()
				n.wantDead(segment, false)
			}
			if calls := n.shard.calls["LastLogStart"]; calls < len(partitions) || calls > most*len(partitions) {
				t.Errorf("%d calls for %d partitions", calls, len(partitions))
			}
		})
	}
}

func TestDeletedTopics(t *testing.T) {
	withNode(t, "space is freed before the next pass", func(t *testing.T, n *testNode) {
		segment := n.spread(n.create("t", ""), 1, 1000)[0]
		n.leaveBehind()
		n.cleaner.Start()
		n.delete("t")
		time.Sleep(2 * deletionDelay)
		if synctest.Wait(); n.hasSegment(segment) {
			t.Error("the segment stays")
		}
	})
	withNode(t, "a new leader drops them", func(t *testing.T, n *testNode) {
		p := n.create("t", "")
		p.write("a=1")
		n.shard.following = true
		n.cleaner.Start()
		n.delete("t")
		time.Sleep(time.Second)
		if synctest.Wait(); p.state().dropped {
			t.Error("a follower dropped the partition")
		}
		n.shard.following = false
		n.cleaner.OnLeadership()
		if time.Sleep(time.Second); !p.state().dropped {
			t.Error("the leader did not drop the partition")
		}
	})
	withNode(t, "slow removals do not hold up the next topic", func(t *testing.T, n *testNode) {
		segments, next := n.spread(n.create("large", ""), 12, 1000), n.create("next", "")
		next.write("a=1")
		n.leaveBehind()
		n.disk.removalTime.Store(int64(6 * time.Second))
		n.cleaner.Start()
		n.delete("large")
		time.Sleep(5 * time.Second)
		n.delete("next")
		last := segments[len(segments)-1]
		if time.Sleep(25 * time.Second); !next.state().dropped || !n.hasSegment(last) {
			t.Errorf("dropped: %t, with %d segments left", next.state().dropped, len(n.log.Segments()))
		}
		if time.Sleep(3 * time.Minute); n.hasSegment(last) {
			t.Errorf("%d segments are left", len(n.log.Segments()))
		}
	})
	withNode(t, "Close does not wait for removals", func(t *testing.T, n *testNode) {
		segment := n.roll()
		n.leaveBehind()
		n.cleaner.Close()
		if n.cleaner.RemoveSegments(); !n.hasSegment(segment) {
			t.Error("a closed cleaner removed the segment")
		}
		if New(n.cleaner.config).RemoveSegments(); n.hasSegment(segment) {
			t.Error("the next cleaner did not remove the segment")
		}
	})
}
