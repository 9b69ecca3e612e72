package cleaner

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// runsPerEntry is how many of scatter's batches fill an entry of a testNode.
const runsPerEntry = segmentBytes / 8 / 200

func withGathering(t *testing.T, name, configs string, test func(*testing.T, *testNode, testPartition)) {
	t.Helper()
	withNode(t, name, func(t *testing.T, n *testNode) {
		test(t, n, n.create("t", configs))
	})
}

// scatter stores small batches between large ones of another topic.
func (p testPartition) scatter(count int) {
	for range count {
		p.writeBatches(1, 200)
		p.shard.node.filler.writeBatches(1, 4<<10)
	}
}

// wantRunsAfter lets time pass, takes a turn of gathering, and checks the number of runs.
func (p testPartition) wantRunsAfter(wait time.Duration, want int) {
	n, records := p.shard.node, p.read()
	n.t.Helper()
	time.Sleep(wait)
	n.compactor.gather()
	if got := len(p.runs()); got != want {
		n.t.Errorf("%d runs, want %d", got, want)
	}
	p.wantRecords(records)
}

func TestGathering(t *testing.T) {
	withGathering(t, "full entries go at once, and the rest waits for more", "", func(t *testing.T, n *testNode, p testPartition) {
		p.scatter(2*runsPerEntry + mergedRuns)
		p.wantRunsAfter(gatherTurn, 2+mergedRuns)
		p.wantRunsAfter(gatherIdleTime, 3)
		p.scatter(minGatheredRuns)
		p.wantRunsAfter(gatherTurn, 3+minGatheredRuns)
		p.wantRunsAfter(gatherIdleTime, 3+minGatheredRuns)
		p.wantRunsAfter(maxGatherWait, 4)
		clear(n.compactor.gathering.cursors) // as on the next leader
		p.wantRunsAfter(gatherTurn, 4)
		if stats, runs := n.compactor.Stats(), int64(p.state().end); stats.GatheredRuns != runs || stats.GatheredBytes != 200*runs {
			t.Errorf("%+v, want one copy of %d runs", stats, runs)
		}
	})
	withGathering(t, "a topic that fills the log stays", "", func(_ *testing.T, _ *testNode, p testPartition) {
		p.writeBatches(2*runsPerEntry, 200)
		p.wantRunsAfter(gatherTurn, 2*runsPerEntry)
	})
	for _, configs := range []string{"cleanup.policy=compact", "retention.ms=300000", "retention.bytes=100000"} {
		withGathering(t, "nothing with "+configs, configs, func(_ *testing.T, _ *testNode, p testPartition) {
			p.scatter(2 * runsPerEntry)
			p.wantRunsAfter(gatherTurn, 2*runsPerEntry)
		})
	}
	withGathering(t, "old records do not wait for new ones to expire", "retention.ms=3600000", func(_ *testing.T, n *testNode, p testPartition) {
		p.scatter(5)
		n.skip(4 * time.Minute)
		p.scatter(runsPerEntry + 1)
		p.wantRunsAfter(gatherTurn, 3)
		n.skip(57 * time.Minute)
		n.cleaner.applyRetention()
		p.wantStart(5)
	})
	withGathering(t, "an open transaction stays", "", func(_ *testing.T, _ *testNode, p testPartition) {
		p.scatter(1)
		p.writeTransactional("a=1")
		p.scatter(runsPerEntry)
		p.wantRunsAfter(gatherTurn, runsPerEntry+2)
		p.endTransaction(false)
		p.wantRunsAfter(gatherTurn, 3)
	})
	withGathering(t, "the budget goes to the smallest runs", "", func(_ *testing.T, n *testNode, larger testPartition) {
		smaller := n.create("u", "")
		for range runsPerEntry + 1 {
			larger.writeBatches(1, 400)
			smaller.scatter(1)
		}
		n.compactor.gathering.credit, n.compactor.gathering.earnedAt = 1, time.Now()
		smaller.wantRunsAfter(0, 2)
		larger.wantRunsAfter(0, runsPerEntry+1)
		larger.wantRunsAfter(gatherTurn, 3)
	})
	withGathering(t, "a damaged run is passed over", "", func(t *testing.T, n *testNode, p testPartition) {
		p.scatter(runsPerEntry + 2)
		n.shard.before["ReadRun"] = func() error { return &log.CorruptError{} }
		p.wantRunsAfter(gatherTurn, runsPerEntry+2)
		p.wantRunsAfter(gatherTurn, 3)
		if logged := n.logged.take(slog.LevelError); len(logged) != 1 || p.runs()[0].Last != 0 {
			t.Errorf("logged %q and left %+v", logged, p.runs())
		}
	})
}

func TestGatheringPassesOverBusyTopics(t *testing.T) {
	const batches = minDenseBytes / (8 << 10)
	for _, earlier := range []int{0, 1, minGatheredRuns} {
		withGathering(t, "their new runs are not searched", "", func(t *testing.T, n *testNode, p testPartition) {
			p.writeBatches(earlier, 200)
			p.wantRunsAfter(gatherTurn, earlier)
			n.shard.before["LastLogStart"] = func() error {
				t.Error("the partition was searched")
				return nil
			}
			p.writeBatches(batches, 8<<10)
			p.wantRunsAfter(gatherTurn, earlier+batches)
			delete(n.shard.before, "LastLogStart")
			p.scatter(runsPerEntry + 1)
			p.wantRunsAfter(gatherTurn, earlier+batches+2)
		})
	}
	withGathering(t, "runs that were waiting are gathered", "", func(_ *testing.T, _ *testNode, p testPartition) {
		p.scatter(minGatheredRuns)
		p.wantRunsAfter(gatherTurn, minGatheredRuns)
		p.writeBatches(batches, 8<<10)
		p.wantRunsAfter(gatherTurn, 1+batches)
	})
	withGathering(t, "a new leader does not judge its time as a follower as a whole", "", func(_ *testing.T, n *testNode, p testPartition) {
		p.wantRunsAfter(gatherTurn, 0)
		for _, s := range n.shards {
			s.following = true
		}
		p.writeBatches(batches, 8<<10)
		p.wantRunsAfter(gatherTurn, batches)
		p.scatter(runsPerEntry + 1)
		n.shard.following = false
		p.wantRunsAfter(gatherTurn, batches+2)
	})
	withGathering(t, "runs from a snapshot are gathered", "", func(_ *testing.T, _ *testNode, p testPartition) {
		p.wantRunsAfter(gatherTurn, 0)
		p.scatter(minGatheredRuns)
		p.shard.TakeAppended(p.id)
		p.writeBatches(batches, 8<<10)
		p.wantRunsAfter(gatherTurn, 1+batches)
	})
}

func TestGatheringWaits(t *testing.T) {
	for name, hinder := range map[string]func(*testNode) (undo func()){
		"for room": func(n *testNode) func() {
			n.disk.usedShare.Store(80)
			return func() { n.disk.usedShare.Store(0) }
		},
		"for the controller": func(n *testNode) func() {
			n.link = cutOff
			return func() { n.link = connected }
		},
		"for an upload": func(n *testNode) func() {
			uploading := true
			n.compactor.config.IsUploading = func(record.Partition) bool { return uploading }
			return func() { uploading = false }
		},
		"for the removal of segments": func(n *testNode) func() { return n.cleaner.beginWork() },
	} {
		withGathering(t, name, "", func(_ *testing.T, n *testNode, p testPartition) {
			p.scatter(runsPerEntry + 1)
			undo := hinder(n)
			p.wantRunsAfter(gatherTurn, runsPerEntry+1)
			undo()
			p.wantRunsAfter(gatherTurn, 2)
		})
	}
}

func TestOriginalsOutlastTheNewestSegments(t *testing.T) {
	for name, release := range map[string]func(*testNode){
		"until the log has moved on": func(n *testNode) { n.roll() },
		"until space is needed":      func(n *testNode) { n.disk.usedShare.Store(80) },
	} {
		withGathering(t, name, "", func(t *testing.T, n *testNode, p testPartition) {
			p.writeBatches(20, 1800)
			segment := n.roll()
			for runs := range slices.Chunk(p.runs(), 4) {
				p.move(runs...)
			}
			n.roll()
			time.Sleep(settleTime)
			if n.cleaner.RemoveSegments(); !n.hasSegment(segment) {
				t.Fatal("only the newest segments have the records")
			}
			release(n)
			time.Sleep(settleTime)
			if n.cleaner.RemoveSegments(); n.hasSegment(segment) {
				t.Error("the originals stay")
			}
		})
	}
}
