package broker

import (
	"slices"
	"testing"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/log/record"
)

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
		c := newTestCluster(t, 3, compacts)
		c.createBusyAndQuiet()
		n := c.leader("plain", 0)
		for range 2 {
			n.mustProduce(n.partition("plain", 0), testBatch{values: []string{"moved"}})
			n = c.transferLeadership(n)
		}
		last := n.leaderEpochs(n.partition("plain", 0))[1]
		n.fill(n.partition("short", 0), 1<<20)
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
