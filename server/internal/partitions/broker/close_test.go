package broker

import (
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/replication"
)

// The state machine waits for an entry that nobody can provide, and the cleaner asks for a snapshot.
func TestCloseWhileAwaitingRepair(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(c *testConfig) {
			small(c)
			c.settings.RetentionInterval = 5 * time.Minute
			c.replication = func(r *replication.Config) { r.SnapshotEntries = 1 << 20 }
		})
		c.create("t", 1)
		n := c.leader("t", 0)
		n.writeLarge(n.partition("t", 0), 60)
		n.fill(n.partition("t", 0), 9<<20)
		c.caughtUp(n)
		for _, node := range c.nodes {
			node.flip(node.partition("t", 0), 7, inTail)
			node.flip(node.partition("t", 0), 7, func(h, p int64) int64 { return inTail(h, p) + 1 })
		}
		for _, n := range c.nodes {
			n.stop()
		}
		if err := n.fs.RemoveAll(n.dir + "/index"); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.nodes {
			n.start()
		}
		time.Sleep(6 * time.Minute) // until the cleaner runs
		done := make(chan struct{})
		go func() {
			defer close(done)
			_ = n.Broker.Close()
		}()
		select {
		case <-done:
		case <-time.After(5 * time.Minute):
			t.Error("Broker.Close hangs")
			_ = n.replication.Close()
			<-done
		}
	})
}
