package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/replicas"
)

// replicasAre waits until a node reports these replicas of shard 1.
func (c *testCluster) replicasAre(n *testNode, inSync, offline []int32) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("replicas as node %d knows them", n.id), func() error {
		r := n.Replicas(c.t.Context())
		if !slices.Equal(r.InSync(1), inSync) || !slices.Equal(r.Offline(1), offline) {
			return fmt.Errorf("in sync %v, offline %v, wanted %v, %v", r.InSync(1), r.Offline(1), inSync, offline)
		}
		return nil
	})
}

// sorted returns numbers in order.
func sorted(numbers ...int32) []int32 { slices.Sort(numbers); return numbers }

// A stopped follower is neither in sync nor online, whichever node is asked, and is both again when it is back.
func TestReplicasOfANodeThatIsGone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		leader := c.leader("t", 0)
		away := c.other(leader)
		rest := c.nodes[6-leader.id-away.id]
		for _, n := range c.nodes {
			c.replicasAre(n, []int32{1, 2, 3}, nil)
		}
		away.crash()
		for _, n := range []*testNode{leader, rest} {
			c.replicasAre(n, sorted(leader.id, rest.id), []int32{away.id})
		}
		away.start()
		for _, n := range c.nodes {
			c.replicasAre(n, []int32{1, 2, 3}, nil)
		}
	})
}

// A follower whose connection with the leader carries nothing is not in sync: a node that still
// reaches it says so too, but does not report it as offline.
func TestReplicasOfANodeThatHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		leader := c.leader("t", 0)
		away := c.other(leader)
		rest := c.nodes[6-leader.id-away.id]
		for _, n := range c.nodes {
			c.replicasAre(n, []int32{1, 2, 3}, nil)
		}
		host := func(n *testNode) string { return fmt.Sprintf("n%d", n.id) }
		c.pipes.Block(host(leader), host(away))
		c.pipes.Block(host(away), host(leader))
		leader.mustProduce(leader.partition("t", 0), testBatch{values: []string{"a"}})
		start := time.Now()
		c.replicasAre(leader, sorted(leader.id, rest.id), []int32{away.id}) // whose heartbeats have ended their connection
		c.replicasAre(rest, sorted(leader.id, rest.id), nil)
		if elapsed := time.Since(start); elapsed > replicas.MaxInSyncAge+2*replicas.CacheTTL {
			t.Errorf("known after %v", elapsed)
		}
		c.pipes.UnblockAll()
		for _, n := range c.nodes {
			c.replicasAre(n, []int32{1, 2, 3}, nil)
		}
	})
}

// A leader that does not answer costs a caller 0.3 s, once a second, and then the connected nodes count as in sync.
func TestReplicasWithoutAnAnswer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		leader := c.leader("t", 0)
		asks := c.other(leader)
		c.replicasAre(asks, []int32{1, 2, 3}, nil)
		time.Sleep(2 * replicas.CacheTTL)
		host := func(n *testNode) string { return fmt.Sprintf("n%d", n.id) }
		c.pipes.Block(host(leader), host(asks))
		start := time.Now()
		requested := make(chan *Replicas)
		for range 10 {
			go func() { requested <- asks.Replicas(t.Context()) }()
		}
		for range 10 {
			if r := <-requested; len(r.InSync(1)) == 0 {
				t.Errorf("in sync %v", r.InSync(1))
			}
		}
		if elapsed := time.Since(start); elapsed > replicas.Timeout {
			t.Errorf("took %v", elapsed)
		}
		c.pipes.UnblockAll()
	})
}

// A leader that followers no longer hear is not asked: clients that have lost it look for its successor.
func TestReplicasOfUnresponsiveLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		leader := c.leader("t", 0)
		asks := c.other(leader)
		c.replicasAre(asks, []int32{1, 2, 3}, nil)
		time.Sleep(2 * replicas.CacheTTL)
		host := func(n *testNode) string { return fmt.Sprintf("n%d", n.id) }
		for _, n := range c.nodes {
			if n != leader {
				c.pipes.Block(host(leader), host(n))
				c.pipes.Block(host(n), host(leader))
			}
		}
		time.Sleep(300 * time.Millisecond)
		start := time.Now()
		if r := asks.Replicas(t.Context()); !slices.Equal(r.InSync(1), []int32{1, 2, 3}) || time.Since(start) > 0 {
			t.Errorf("in sync %v after %v", r.InSync(1), time.Since(start))
		}
		c.pipes.UnblockAll()
	})
}

func TestReplicasOfOneNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		r := c.nodes[1].Replicas(t.Context())
		if !slices.Equal(r.InSync(1), []int32{1}) || r.Offline(1) != nil || len(r.InSync(record.Shard(9))) != 1 {
			t.Errorf("in sync %v, offline %v", r.InSync(1), r.Offline(1))
		}
	})
}
