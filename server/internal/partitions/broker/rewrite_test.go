package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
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

// TestRewriteOfChangedRuns: a rewrite that no longer fits changes nothing, and whoever proposed it is told.
func TestRewriteOfChangedRuns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 1)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		for i := range 6 {
			n.mustProduce(p, testBatch{values: []string{fmt.Sprint(i)}})
		}
		runs, err := n.index.Runs(p.ID(), 0, 6, nil)
		if err != nil || len(runs) != 6 {
			t.Fatalf("%d runs, %v", len(runs), err)
		}
		want := n.read(p, 0)
		rewrite := func(first, last int) error {
			generation, _ := p.state.shard.Generation()
			r := cleaner.Rewrite{Generation: generation, First: runs[first], Last: runs[last], Count: last - first + 1}
			for i := first; i <= last; i++ {
				batches, release, err := p.state.shard.ReadRun(&runs[i])
				if err != nil {
					t.Fatal(err)
				}
				r.Batches = append(r.Batches, batches...)
				release()
			}
			return p.state.shard.Rewrite(t.Context(), &r)
		}
		if err := rewrite(0, 3); err != nil {
			t.Fatal(err)
		}
		checkError(t, "a rewrite of half of the new run", rewrite(2, 5), apierr.ErrNotLeader)
		if got := n.read(p, 0); !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
		n.mustProduce(p, testBatch{values: []string{"6"}})
		c.rebuild()
		n = c.leader("t", 0)
		if got := n.read(n.partition("t", 0), 0); !slices.Equal(got, append(want, "6=6")) {
			t.Errorf("%q in a new index, want %q and one more", got, want)
		}
	})
}

// Replicas stop when they have to apply a rewrite with batches outside its runs, so the leader must not propose one.
func TestRewriteOutsideItsRuns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, s := filledShard(t)
		builder := record.NewBuilder()
		builder.Add(1, []byte("key"), []byte("value"), nil)
		batch, err := builder.AppendBatch(nil, new(record.Codecs))
		if err != nil {
			t.Fatal(err)
		}
		run := index.Run{Partition: n.partition("t", 0).state.id, First: 5, Last: 9}
		for _, offset := range []record.Offset{4, 10} {
			record.Batch(batch).Stamp(offset, 0)
			s.mu.Lock()
			generation := s.generation
			s.mu.Unlock()
			err := s.Rewrite(t.Context(), &cleaner.Rewrite{First: run, Last: run, Count: 1, Batches: batch, Generation: generation})
			if !errors.Is(err, layout.ErrOutsideRuns) {
				t.Errorf("batch at offset %d: got %v, want %v", offset, err, layout.ErrOutsideRuns)
			}
		}
	})
}

// leaderEpochs returns the epoch of each batch that a consumer gets.
func (n *testNode) leaderEpochs(p *Partition) []int32 {
	t := n.cluster.t
	t.Helper()
	result := n.Fetch(t.Context(), &FetchRequest{MaxBytes: 1 << 20, Partitions: []FetchPartition{{Partition: p, MaxBytes: 1 << 20, LeaderEpoch: -1}}})
	defer result.Release()
	var epochs []int32
	for _, stored := range result.Partitions[0].Batches {
		for len(stored) > 0 {
			batch, rest, err := record.NextBatch(stored)
			if err != nil {
				t.Fatal(err)
			}
			epochs, stored = append(epochs, batch.LeaderEpoch()), rest
		}
	}
	return epochs
}

// TestJoinedRunsHaveLastLeaderEpoch: with an earlier epoch, a consumer would take that epoch's end for a truncation of what it has read.
func TestJoinedRunsHaveLastLeaderEpoch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, relocates)
		c.createBusyAndQuiet()
		n := c.leader("plain", 0)
		for range 2 {
			n.mustProduce(n.partition("plain", 0), testBatch{values: []string{"moved"}})
			n = c.transferLeadership(n)
		}
		last := n.leaderEpochs(n.partition("plain", 0))[1]
		n.fill(n.partition("short", 0), 512<<10)
		c.awaitRemoval(1, 1)
		n = c.leader("plain", 0)
		if got := n.leaderEpochs(n.partition("plain", 0)); !slices.Equal(got, []int32{last, last}) {
			t.Errorf("epochs %v, want %d for both", got, last)
		}
	})
}

// TestRewriteKeepsLeaderEpoch: a later leader rewrites the first of two batches. Clients order positions by their epoch first, and would
// not commit an offset whose epoch is below that of an earlier one.
func TestRewriteKeepsLeaderEpoch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, compacts)
		c.createBusyAndQuiet()
		c.create("t", 1)
		n := c.leader("t", 0)
		n.mustProduce(n.partition("t", 0), testBatch{values: []string{"moved", "too"}})
		n.fill(n.partition("short", 0), 128<<10)
		n.mustProduce(n.partition("t", 0), testBatch{values: []string{"stays"}})
		want := n.leaderEpochs(n.partition("t", 0))
		n = c.transferLeadership(n)
		n.moveOutOf(1, 0)
		for _, when := range []string{"moved", "rebuilt"} {
			n = c.leader("t", 0)
			if got := n.leaderEpochs(n.partition("t", 0)); len(got) != 2 || !slices.Equal(got, want) {
				t.Errorf("%s: epochs %v, want %v", when, got, want)
			}
			c.rebuild()
		}
	})
}
