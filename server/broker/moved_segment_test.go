package broker

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/cleaner"
)

// moveOutOf rewrites the runs that topic t has in a segment.
func (n *testNode) moveOutOf(segment int64) {
	t, p := n.cluster.t, n.partition("t", 0).state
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
		n.moveOutOf(segment - 1) // the partition counts as rewritten
		moving := &movingShard{Shard: s, move: func() { n.moveOutOf(segment) }}
		c := cleaner.New(cleaner.Config{
			Log: n.log, Index: n.config.Index, Replication: n.config.Replication, View: n.View,
			Shards: func() []cleaner.Shard { return []cleaner.Shard{moving} },
		})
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
