package replication

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
)

// led returns how many data shards each node leads. It waits until all shards have a leader.
func (c *testCluster) led(shards int) map[int32]int {
	led := map[int32]int{}
	for shard := range record.Shard(shards) {
		led[c.leader(shard+1).number]++
	}
	return led
}

// TestLeadersAreBalanced restarts two of three nodes, so that one node leads all shards. Some time later,
// each node must lead a shard again, and no data may be lost.
func TestLeadersAreBalanced(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const shards = 3
		c := newCluster(t, 3, func(config *Config) { config.DataShards = shards })
		c.startAll()
		if led := c.led(shards); len(led) != shards {
			t.Fatalf("a new cluster is led by %v", led)
		}
		want := c.fill(1, "before", 3, nil)
		for _, number := range []int32{1, 2} {
			c.nodes[number].stop()
			c.led(shards)
			c.nodes[number].start()
			c.agree(1, want)
		}
		if led := c.led(shards); led[2] != 0 {
			t.Fatalf("who came back leads at once: %v", led)
		}
		eventually(t, "each node leads a shard", 4*balanceDelay, func() error {
			if led := c.led(shards); len(led) != shards {
				return fmt.Errorf("led by %v", led)
			}
			return nil
		})
		c.agree(1, c.fill(1, "after", 3, want))
	})
}

// TestSingleShardIsNotMoved checks that a single shard is not moved.
func TestSingleShardIsNotMoved(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		before := c.leader(1)
		term := before.node.Group(1).Leader().Term
		pass(3 * balanceDelay)
		if now := before.node.Group(1).Leader(); !now.Local || now.Term != term {
			t.Errorf("leadership of term %d went to node %d in term %d", term, now.Node, now.Term)
		}
	})
}

func TestLeadersStayTogetherUntilTheirNodeIsBusy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const shards = 3
		var percent atomic.Int64
		c := newCluster(t, 3, func(config *Config) {
			config.DataShards, config.Load = shards, func() float64 { return float64(percent.Load()) / 100 }
			config.HeartbeatTimeout, config.CommitTimeout = 10*time.Second, 10*time.Second // Idle minutes then cost little.
		})
		c.startAll()
		want := c.fill(1, "before", 3, nil)
		expect := func(load int64, after time.Duration, nodes int) {
			t.Helper()
			percent.Store(load)
			if pass(after); len(c.led(shards)) != nodes {
				t.Fatalf("after %v at a load of %d %%, the shards are led by %v", after, load, c.led(shards))
			}
		}
		expect(90, 3*balanceDelay, 1)
		expect(100, 3*balanceDelay, 3)
		expect(30, calmDelay+time.Minute, 3)
		expect(20, calmDelay-time.Minute, 3)
		expect(20, 2*time.Minute, 1)
		expect(100, 3*balanceDelay, 3)
		c.nodes[3].node.SpreadLeaders()
		expect(0, calmDelay+time.Minute, 3)
		c.agree(1, c.fill(1, "after", 3, want))
	})
}
