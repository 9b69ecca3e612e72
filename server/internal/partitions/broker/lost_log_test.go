package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// TestLostLogFolder takes the log directory from one node while the leader, which alone has everything then, is down and
// the third node lacks the newest records: nobody may lead before the leader is back.
func TestLostLogFolder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, small)
		c.create("t", 1)
		leader := c.leader("t", 0)
		leader.fill(leader.partition("t", 0), 400<<10) // snapshots every 64 entries
		b, third := c.nodes[leader.id%3+1], c.nodes[(leader.id+1)%3+1]
		for _, n := range c.nodes { // as the cleaner's Compact has them taken once the log has grown
			for _, shard := range []record.Shard{0, 1} {
				if err := n.replication.Group(shard).Snapshot(); err != nil {
					t.Fatal(err)
				}
			}
		}
		third.stop() // it will lack the records that follow
		for range 10 {
			leader.mustProduce(leader.partition("t", 0), testBatch{values: []string{"acknowledged by two of three"}})
		}
		time.Sleep(time.Second)
		_, want, _ := leader.partition("t", 0).state.offsets()
		leader.stop() // and the leader fails
		b.stop()
		if err := b.fs.RemoveAll("data/log"); err != nil {
			t.Fatal(err)
		}
		b.start()
		third.start()
		time.Sleep(30 * time.Second)
		c.checkServing()
		for _, n := range []*testNode{b, third} {
			if n.replication.Group(1).Leader().Node >= 0 || n.Ready() == nil {
				t.Errorf("node %d has a leader, or is ready, though acknowledged records are on node %d only", n.id, leader.id)
			}
		}
		leader.start()
		c.awaitReady()
		l := c.leader("t", 0)
		if r := l.produce(l.partition("t", 0), testBatch{values: []string{"new"}}); r.Err != nil || r.BaseOffset != want {
			t.Errorf("a new record gets offset %d, %v; acknowledged were %d", r.BaseOffset, r.Err, want)
		}
		c.eventually("all have all", func() error {
			for _, n := range c.nodes {
				if _, end, err := n.partition("t", 0).state.offsets(); err != nil || end != want+1 {
					return fmt.Errorf("node %d ends at %d, wanted %d: %w", n.id, end, want+1, err)
				}
			}
			return nil
		})
		c.checkServing()
	})
}

// checkServing fails the test if a node failed.
func (c *testCluster) checkServing() {
	c.t.Helper()
	for _, n := range c.nodes {
		select {
		case err := <-n.fatal:
			c.t.Fatalf("node %d failed: %v", n.id, err)
		default:
		}
	}
}
