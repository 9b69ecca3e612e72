package replication

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
)

func (c *testCluster) prefer(nodes ...int32) {
	c.prepare = func(n *testNode) { n.node.PreferLeaders(nodes) }
	for _, n := range c.nodes {
		if n.up {
			c.prepare(n)
		}
	}
}

// awaitLeaders waits until the given nodes lead all shards.
func (c *testCluster) awaitLeaders(nodes ...int32) {
	c.t.Helper()
	eventually(c.t, fmt.Sprint("leaders on ", nodes), 5*time.Second, func() error {
		for shard := range record.Shard(c.leader(0).node.Shards() + 1) {
			if leader := c.leader(shard).number; !slices.Contains(nodes, leader) {
				return fmt.Errorf("node %d leads shard %d", leader, shard)
			}
		}
		return nil
	})
}

func TestLeadersFollowThePreference(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newRegions(t, "abbc", testRoundTrip, func(config *Config) { config.DataShards = 3 })
		c.prefer(2, 3)
		c.awaitLeaders(2, 3)
		if pass(3 * balanceDelay); c.led(3)[2] == 0 || c.led(3)[3] == 0 || len(c.led(3)) != 2 {
			t.Errorf("the balancer has left the shards on %v", c.led(3))
		}
		c.prefer(4)
		c.awaitLeaders(4)
		want := c.fill(1, "before", 3, nil)
		c.nodes[4].stop()
		want = c.fill(1, "meanwhile", 3, want)
		c.nodes[4].start()
		c.awaitLeaders(4)
		c.agree(1, want)
	})
}

func TestShardsDoNotBounce(t *testing.T) {
	for name, prepare := range map[string]func(*testCluster){
		"the preferred node is stopping": func(c *testCluster) {
			c.prefer(1)
			c.nodes[1].node.HandOverLeadership()
		},
		"two nodes prefer each other": func(c *testCluster) {
			c.nodes[1].node.PreferLeaders([]int32{2})
			c.nodes[2].node.PreferLeaders([]int32{1})
		},
		"no preferred node exists": func(c *testCluster) { c.prefer(7) },
	} {
		inBubble(t, func(t *testing.T) {
			c := newRegions(t, "abc", testRoundTrip, nil)
			prepare(c)
			before := c.leader(1).node.Group(1).Leader()
			if pass(10 * time.Second); c.leader(1).node.Group(1).Leader() != before {
				t.Errorf("%s: the leadership %+v became %+v", name, before, c.leader(1).node.Group(1).Leader())
			}
		})
	}
}

func TestPreferredLeadersAreTheFirstCandidates(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newRegions(t, "aba", testRoundTrip, nil)
		c.prefer(1, 3)
		if second, third := c.nodes[2].node.candidacyOrder(1), c.nodes[3].node.candidacyOrder(1); second != 1 || third != 0 {
			t.Errorf("node 2 has turn %d and node 3 turn %d", second, third)
		}
	})
}

func TestReelectionKeepsTheLeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newRegions(t, "abc", testRoundTrip, nil)
		g := c.nodes[1].node.Group(1)
		term := g.Leader().Term
		p, err := g.Propose(entry(c.nodes[1].pool, "in flight", term), term)
		if err != nil {
			t.Fatal(err)
		}
		g.Reelect(t.Context())
		if _, err := p.Wait(); err != nil || c.leader(1).number != 1 || g.Leader().Term != term+1 {
			t.Errorf("after term %d, the leadership is %+v: %v", term, g.Leader(), err)
		}
	})
}
