package replication

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// pipelinedCluster returns a cluster whose followers are in pipelines, and whose logs are not compacted.
func pipelinedCluster(t *testing.T) (c *testCluster, leader *testNode, want []string) {
	t.Helper()
	c = newCluster(t, 3, func(config *Config) { config.SnapshotEntries, config.SnapshotBytes = 1<<20, 1<<30 })
	c.startAll()
	want = c.fill(1, "before", 1, nil)
	c.agree(1, want)
	return c, c.leader(1), want
}

// A follower that was paused gets all that it has missed, although no further entry wakes the leader.
func TestPausedFollowerCatchesUpAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, leader, want := pipelinedCluster(t)
		follower := c.nodes[leader.number%3+1]
		c.pipes.Block(fmt.Sprint("node", follower.number), fmt.Sprint("node", leader.number))
		want = c.fill(1, "missed", 10*maxAppendEntries, want)
		c.pipes.UnblockAll()
		pass(defaultCommitTimeout / 20)
		if got := follower.disk.machine(1).list(); !slices.Equal(got, want) {
			t.Errorf("the follower has applied %d of %d entries", len(got), len(want))
		}
	})
}

func TestEndOfBurstIsCommittedAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, leader, want := pipelinedCluster(t)
		c.isolate(leader.number, true)
		g, start := leader.node.Group(1), time.Now()
		var last *Proposal
		for i := range 6 * maxAppendEntries {
			want = append(want, fmt.Sprint("burst", i))
			var err error
			if last, err = g.Propose(entry(leader.pool, want[len(want)-1], g.Leader().Term), g.Leader().Term); err != nil {
				t.Fatal(err)
			}
			synctest.Wait() // Each entry gets its own request, until the window is full.
		}
		pass(time.Millisecond)
		c.isolate(leader.number, false)
		if _, err := last.Wait(); err != nil || time.Since(start) > defaultCommitTimeout/20 {
			t.Errorf("the last entry took %v of virtual time: %v", time.Since(start), err)
		}
		c.agree(1, want)
	})
}

// A deposed leader must not pass its successor's entries off as its own.
func TestBacklogEndsWithItsTerm(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, leader, want := pipelinedCluster(t)
		g := leader.node.Group(1)
		term, before := g.Leader().Term, g.log.Last()
		want = c.fill(1, "own", maxAppendEntries+3, want)
		c.isolate(leader.number, true)
		pass(5 * time.Second)
		want = c.fill(1, "foreign", 2, want)
		c.isolate(leader.number, false)
		c.agree(1, want)
		var lengths []int
		for entries := range g.currentInstance().store.entriesAfter(before, term) {
			lengths = append(lengths, len(entries))
		}
		if !slices.Equal(lengths, []int{maxAppendEntries, 3}) {
			t.Errorf("the requests have %v entries", lengths)
		}
	})
}
