package replication

import (
	"fmt"
	"slices"
	"testing"
)

// Followers apply a lone entry at once while they watch, and cause no extra messages afterwards.
func TestWatchCommits(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 1, nil)
		c.agree(1, want)
		lateNodes := func(name string) (late int) {
			want = c.fill(1, name, 1, want)
			pass(defaultCommitTimeout / 20)
			for _, n := range c.nodes {
				if !slices.Equal(n.disk.machine(1).list(), want) {
					late++
				}
			}
			return late
		}
		for round := range 3 {
			for _, n := range c.nodes {
				n.node.Group(1).WatchCommits()
			}
			if late := lateNodes(fmt.Sprint("watched", round)); late > 0 {
				t.Errorf("round %d: %d nodes have not applied the entry", round, late)
			}
		}
		pass(commitWatchTime)
		late := 0
		for round := range 20 { // Raft's own requests may carry any single commit.
			late += lateNodes(fmt.Sprint("unwatched", round))
		}
		if late == 0 {
			t.Error("the leader still announces commits after the watch has ended")
		}
	})
}
