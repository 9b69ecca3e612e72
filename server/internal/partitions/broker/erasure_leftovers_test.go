package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/erasure"
)

func TestErasureBelowTheLogStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("es", 1)
		n, b := c.leader("es", 0), record.NewBuilder()
		b.Add(time.Now().UnixMilli(), []byte("ann"), []byte(secret), nil)
		b.Add(time.Now().UnixMilli(), []byte("bob"), []byte("other"), nil)
		if r := n.produceBuilt(t, n.partition("es", 0), b); r.Err != nil {
			t.Fatal(r.Err)
		}
		if _, err := n.DeleteRecords(t.Context(), n.partition("es", 0), 1); err != nil {
			t.Fatal(err)
		}
		c.convert()
		c.appendEvents("ann", "secret")
		c.erase("ann", 1)
		c.awaitErased("ann", secret)
	})
}

func TestErasureInARecreatedTopic(t *testing.T) {
	for shards := 1; shards <= 2; shards++ {
		withSecret(t, func(c *testConfig) { c.shards = shards }, func(t *testing.T, c *testCluster) {
			shardOfTopic := func() record.Shard { return c.leader("es", 0).partition("es", 0).state.shard.id }
			before := shardOfTopic()
			for i := 0; i == 0 || shards > 1 && shardOfTopic() == before; i++ {
				if i == 4 {
					t.Fatal("the topic stays in its shard")
				}
				c.remove("es")
				c.create(strings.Repeat("x", i+1), 1)
				c.create("es", 1, "eventstore.enable", "true")
			}
			c.appendEvents("ann", "secret")
			c.erase("ann", 1)
			c.awaitErased("ann", secret)
			c.rebuild()
			c.wantValues("0=")
		})
	}
}

// damageEvent damages the entry of an event beyond what a checksum corrects.
func (n *testNode) damageEvent(offset record.Offset, where func(header, payload int64) int64) {
	p := n.partition("es", 0)
	n.cluster.eventually("the event is applied", func() error {
		end, _ := p.HighWatermark()
		return errorUnless(end > offset)
	})
	for i := range int64(6) {
		n.flip(p, offset, func(header, payload int64) int64 { return where(header, payload) - i })
	}
}

// The entry is in the node's Raft log, and the other nodes have only purged copies of it.
func TestErasureOfADamagedEntry(t *testing.T) {
	withSecret(t, nil, func(_ *testing.T, c *testCluster) {
		n := c.other(c.leader("es", 0))
		n.damageEvent(0, inTail)
		n.stop()
		c.erase("ann", 1)
		c.awaitHeldUp(n, "does not respond")
		n.start()
		c.awaitErased("ann", secret)
		c.moveLeadership(n)
		c.wantValues("0=", "1=v-other")
	})
}

func TestErasureRepairsAHeader(t *testing.T) {
	withSecret(t, nil, func(_ *testing.T, c *testCluster) {
		c.leader("es", 0).damageEvent(1, inHeader)
		c.erase("ann", 1)
		c.awaitErased("ann", secret)
	})
}

// A single node cannot repair the first event, but it erases the intact one and says what is left.
func TestErasureAroundDamage(t *testing.T) {
	for _, where := range []func(int64, int64) int64{inBatch, inTail, inHeader} {
		bubble.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 1, smallTail)
			c.create("es", 1, "eventstore.enable", "true")
			c.create("plain", 1)
			c.appendEvents("ann", "first", "second", "third")
			c.appendEvents("ann", "secret")
			n := c.leader("es", 0)
			n.fill(n.partition("plain", 0), 256<<10)
			n.damageEvent(0, where)
			c.erase("ann", 4)
			c.awaitGone(secret)
			c.awaitErasureStatus("ann", time.Minute, func(s erasure.Status) bool { return !s.Done && strings.Contains(s.Detail, ".segment") })
		})
	}
}

func TestErasureRepairsAHeaderBeforeTheRaftLog(t *testing.T) {
	withSecret(t, smallTail, func(_ *testing.T, c *testCluster) {
		c.create("plain", 1)
		n := c.leader("es", 0)
		n.fill(n.partition("plain", 0), 1<<20)
		n.damageEvent(1, inHeader)
		c.appendEvents("eve", "third")
		c.erase("eve", 1)
		c.awaitErased("eve", "v-third")
	})
}

// The second erasure has to return to a segment in which the first one spared an original.
func TestErasureSparesEqualCopies(t *testing.T) {
	for name, between := range map[string]func(*testCluster){
		"at once": func(*testCluster) {},
		"after another move": func(c *testCluster) {
			n := c.transferLeadership(c.leader("es", 0))
			n.joinRuns(n.partition("es", 0), 2)
		},
		"after an index rebuild": (*testCluster).rebuild,
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 3, func(c *testConfig) { c.segment = 64 << 10 })
				c.create("es", 1, "eventstore.enable", "true")
				c.create("plain", 1)
				n := c.leader("es", 0)
				for _, key := range []string{"ann", "bob", "eve", "joe"} {
					c.appendEvents(key, key)
					n.fill(n.partition("plain", 0), 64<<10)
				}
				n.joinRuns(n.partition("es", 0), 4)
				c.erase("bob", 1)
				c.awaitErased("bob", "v-bob")
				for id, n := range c.nodes {
					if purged := n.log.Stats().SegmentsPurged; purged != 2 {
						t.Errorf("node %d has rewritten %d segments, but the event was in two", id, purged)
					}
				}
				between(c)
				c.erase("eve", 1)
				c.awaitErased("eve", "v-eve")
				c.rebuild()
				c.wantValues("0=v-ann", "1=", "2=", "3=v-joe")
			})
		})
	}
}
