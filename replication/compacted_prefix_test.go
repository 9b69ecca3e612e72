package replication

import (
	"fmt"
	"testing"
	"time"
)

// A follower whose responses were lost is sent entries that it has compacted since. If it rejected them, the leader
// would go back to its own, older snapshot, and from there to the same entries, forever.
func TestFollowerHasCompactedResentEntries(t *testing.T) {
	for _, leaderHasSnapshot := range []bool{true, false} {
		t.Run(fmt.Sprint("leaderHasSnapshot=", leaderHasSnapshot), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := newCluster(t, 3, func(config *Config) { config.TrailingEntries = 2 })
				c.pipes.SetLatency(time.Millisecond) // so that time passes in an endless exchange
				c.startAll()
				pass(time.Minute) // until the leaders are balanced
				want := c.fill(1, "before", 10, nil)
				c.agree(1, want)
				leader := c.leader(1)
				follower := c.nodes[leader.number%3+1]
				if leaderHasSnapshot {
					leader.mustSnapshot()
				}

				c.pipes.Block(fmt.Sprint("node", follower.number), fmt.Sprint("node", leader.number))
				confirmed := leader.node.Group(1).Status().Last
				want = c.fill(1, "unconfirmed", 7, want)
				c.agree(1, want)
				follower.mustSnapshot()
				if first := follower.node.Group(1).Status().First; first <= confirmed+1 {
					t.Fatalf("the follower's log begins at %d, and it has confirmed %d", first, confirmed)
				}
				pass(time.Minute) // the leader closes the connection
				c.pipes.UnblockAll()

				want = c.fill(1, "after", 5, want)
				c.agree(1, want)
				c.sameLogs(1)
			})
		})
	}
}

func (n *testNode) mustSnapshot() {
	n.t.Helper()
	if err := n.node.Group(1).Snapshot(); err != nil {
		n.t.Fatal(err)
	}
}
