package broker

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/cleaner"
)

// moveOutOf rewrites the runs that a partition of topic t has in a segment.
func (n *testNode) moveOutOf(segment int64, partition int32) {
	t, p := n.cluster.t, n.partition("t", partition).state
	t.Helper()
	runs, err := n.config.Index.Runs(p.id, 0, 1000, nil)
	if err != nil {
		t.Fatal(err)
	}
	generation, _ := p.shard.Generation()
	moved := false
	for _, run := range runs {
		if log.SegmentOf(run.Position) != segment {
			continue
		}
		batches, release, err := p.shard.ReadRun(&run)
		if err != nil {
			t.Fatal(err)
		}
		err = p.shard.Rewrite(context.Background(), &cleaner.Rewrite{Generation: generation, First: run, Last: run, Count: 1, Batches: batches})
		if release(); err != nil {
			t.Fatal(err)
		}
		moved = true
	}
	if synctest.Wait(); !moved {
		t.Fatalf("no run in segment %d", segment)
	}
}

// cleanerOf returns a cleaner that knows only one shard.
func (n *testNode) cleanerOf(s cleaner.Shard) *cleaner.Cleaner {
	return cleaner.New(cleaner.Config{
		Log: n.log, Index: n.config.Index, Replication: n.config.Replication, View: n.View,
		Shards: func() []cleaner.Shard { return []cleaner.Shard{s} },
	})
}

// A movingShard calls move at the end of the first LastLogStart.
type movingShard struct {
	cleaner.Shard
	move func()
}

func (s *movingShard) LastLogStart(partition record.Partition) (record.Offset, bool, record.Index, error) {
	if move := s.move; move != nil {
		s.move = nil
		defer move()
	}
	return s.Shard.LastLogStart(partition)
}

// Records leave a segment while the cleaner checks it. It stays until a snapshot knows that.
func TestRewriteDuringCheckNeedsSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const segment = 3
		n, s := filledShard(t)
		n.moveOutOf(segment-1, 0) // the partition counts as rewritten
		moving := &movingShard{Shard: s, move: func() { n.moveOutOf(segment, 0) }}
		c := n.cleanerOf(moving)
		defer c.Close()
		for _, want := range []bool{false, true} { // only the second snapshot follows the move
			if err := s.group.Snapshot(); err != nil {
				t.Fatal(err)
			}
			if dead, err := c.CheckDead(segment); dead != want || err != nil {
				t.Fatalf("dead: %t, want %t: %v", dead, want, err)
			}
		}
	})
}

// A countingShard counts the calls of LastLogStart: one for each partition that is checked, and another if it has left the segment.
type countingShard struct {
	cleaner.Shard
	calls int
}

func (s *countingShard) LastLogStart(partition record.Partition) (record.Offset, bool, record.Index, error) {
	s.calls++
	return s.Shard.LastLogStart(partition)
}

// Partitions leave a segment one after another, as in a pass of the compactor. The checks in between must not add up to the square
// of their number.
func TestCheckOfSegmentResumes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const partitions = 40
		cluster := newTestCluster(t, 1, small)
		cluster.create("t", partitions)
		cluster.create("filler", 1)
		n := cluster.leader("t", 0)
		n.cleaner.Close()
		s := n.partition("t", 0).state.shard
		roll := func() {
			for active := n.log.Active(); n.log.Active() == active; {
				n.fill(n.partition("filler", 0), 1)
			}
		}
		roll()
		segment := n.log.Active()
		for i := range int32(partitions) {
			n.mustProduce(n.partition("t", i), testBatch{values: []string{"v"}})
		}
		roll()
		counting := &countingShard{Shard: s}
		c := n.cleanerOf(counting)
		defer c.Close()
		for i := range int32(partitions) {
			n.moveOutOf(segment, i)
			if err := s.group.Snapshot(); err != nil {
				t.Fatal(err)
			}
			if dead, err := c.CheckDead(segment); dead || err != nil { // the filler stays
				t.Fatalf("dead: %t, %v", dead, err)
			}
		}
		if counting.calls < partitions || counting.calls > 5*partitions {
			t.Errorf("%d calls for %d partitions", counting.calls, partitions)
		}
	})
}

// When one segment waits for a snapshot, the index is not searched for the others that the same rewrites concern.
func TestCheckWaitsForSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, s := filledShard(t)
		n.moveOutOf(2, 0)
		n.moveOutOf(3, 0)
		counting := &countingShard{Shard: s}
		c := n.cleanerOf(counting)
		defer c.Close()
		for _, check := range []struct {
			segment int64
			calls   int
		}{{2, 2}, {3, 1}} {
			counting.calls = 0
			if dead, err := c.CheckDead(check.segment); dead || err != nil || counting.calls != check.calls {
				t.Errorf("segment %d: dead %t after %d calls, want live after %d: %v", check.segment, dead, counting.calls, check.calls, err)
			}
		}
		if err := s.group.Snapshot(); err != nil {
			t.Fatal(err)
		}
		if dead, err := c.CheckDead(3); !dead || err != nil {
			t.Errorf("dead after the snapshot: %t, %v", dead, err)
		}
	})
}

// A segment that waits for the snapshots of several shards, and then for Raft, goes in one pass. Retention may outdate the snapshots
// before the next.
func TestRemovalTakesSnapshotsOfAllShards(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const shards = 3
		cluster := newTestCluster(t, 1, func(c *testConfig) {
			small(c)
			c.shards = shards
			c.replication = func(r *replication.Config) { r.SnapshotEntries, r.TrailingEntries = 1<<20, 1<<20 }
		})
		cluster.create("t", shards)
		n := cluster.leader("t", 0)
		n.cleaner.Close()
		for i := range int32(100 * shards) {
			cluster.leader("t", i%shards).fill(n.partition("t", i%shards), 1)
		}
		for i := range int32(shards) {
			p := n.partition("t", i)
			_, end := bounds(t, p)
			if err := p.state.shard.AdvanceLogStarts(t.Context(), []cleaner.LogStart{{Partition: p.ID(), Offset: end}}); err != nil {
				t.Fatal(err)
			}
		}
		before := len(n.log.Segments())
		c := n.newCleaner()
		defer c.Close()
		if c.RemoveSegments(); len(n.log.Segments()) > before-3 {
			t.Errorf("%d of %d segments are left", len(n.log.Segments()), before)
		}
	})
}
