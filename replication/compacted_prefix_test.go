package replication

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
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

// A lagging node and one that was restored from a backup elect a leader that lacks committed entries. Its new entries
// lie below the third node's snapshot, which must not pass for a copy of them.
func TestSnapshotDoesNotConfirmOtherEntries(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(config *Config) { config.TrailingEntries = 2 })
		c.pipes.SetLatency(time.Millisecond)
		c.startAll()
		c.agree(1, c.fill(1, "before", 5, nil))
		lagging, restored, ahead := c.nodes[1], c.nodes[2], c.nodes[3]
		lagging.stop()
		restored.stop()
		backup := restored.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
		restored.start()
		c.fill(1, "later", 100, nil)
		pass(2 * time.Second)
		ahead.mustSnapshot()
		term := c.leader(1).node.Group(1).Status().Term
		c.stopAll()

		restored.mem = backup
		restored.disk.reset()
		lagging.start()
		restored.start()
		eventually(t, "a term that the third node accepts", time.Minute, func() error {
			g := c.leader(1).node.Group(1)
			if g.Status().Term > term+5 {
				return nil
			}
			pass(time.Second)
			return errors.Join(errors.New("too low"), g.TransferLeadership(t.Context()))
		})
		pass(2 * time.Second)
		leader := c.leader(1)
		ahead.start()
		pass(15 * time.Second)
		c.nodes[3-leader.number].stop()

		outcome := make(chan error, 1)
		go func() { outcome <- leader.propose(1, "only on the leader") }() // ends when the leader is stopped
		select {
		case err := <-outcome:
			if err == nil {
				t.Error("an entry was acknowledged that only the leader has")
			}
		case <-time.After(10 * time.Second):
		}
	})
}

func (n *testNode) mustSnapshot() {
	n.t.Helper()
	if err := n.node.Group(1).Snapshot(); err != nil {
		n.t.Fatal(err)
	}
}
