package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A slowDiskNode is the disk of a node that catches up slowly.
type slowDiskNode struct {
	node  atomic.Pointer[testNode] // nil: none
	delay atomic.Int64             // a time.Duration
}

func newSlowNode(pause time.Duration) *slowDiskNode {
	d := new(slowDiskNode)
	d.delay.Store(int64(pause))
	return d
}

func (d *slowDiskNode) wrap(fs vfs.FS) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if n := d.node.Load(); n != nil && n.fs == fs && op.Kind == errorfs.OpFileWriteAt && strings.HasSuffix(op.Path, ".segment") {
			time.Sleep(time.Duration(d.delay.Load()))
		}
		return nil
	}))
}

// catchingUp has a cluster with two topics, one node of which was wiped and is fetching what the others retain.
func catchingUp(t *testing.T, tune func(*testConfig)) (c *testCluster, lost *testNode, disk *slowDiskNode) {
	disk = newSlowNode(500 * time.Millisecond)
	c = newTestCluster(t, 3, func(c *testConfig) {
		small(c)
		c.disk = disk.wrap
		c.hang = time.Minute // This disk pauses for each buffer of a write, and relocation writes many.
		if tune != nil {
			tune(c)
		}
	})
	c.create("keep", 1)
	c.create("gone", 1)
	n := c.leader("keep", 0)
	for range 6 { // alternating, so that gaps remain after the deletion
		n.fill(n.partition("keep", 0), 200<<10)
		n.fill(n.partition("gone", 0), 600<<10)
	}
	time.Sleep(2 * time.Second)
	lost = c.nodes[n.id%3+1]
	lost.stop()
	if err := lost.fs.RemoveAll("data"); err != nil {
		t.Fatal(err)
	}
	disk.node.Store(lost)
	lost.start()
	c.eventually("fetching", func() error {
		if lost.log.Shard(1).RetainedFirst() == 0 {
			return errors.New("nothing yet")
		}
		return nil
	})
	time.Sleep(200 * time.Millisecond)
	return c, lost, disk
}

func (n *testNode) delete(topic string) {
	n.cluster.t.Helper()
	result, err := n.Metadata().DeleteTopics(context.Background(), &meta.DeleteTopics{Topics: []meta.TopicRef{{Name: topic}}})
	if err != nil || result.Topics[0].Err != nil {
		n.cluster.t.Fatal(err, result)
	}
}

// mustServe makes a node that caught up the leader, and checks that it serves every record of the topic.
func (c *testCluster) mustServe(lost *testNode, want []string) {
	c.t.Helper()
	c.awaitReady()
	lost.stop() // a start has to find the same
	lost.start()
	c.awaitReady()
	c.mustLead("keep", lost)
	if got := lost.read(lost.partition("keep", 0), 0); !slices.Equal(got, want) {
		c.t.Errorf("%d records of %d are there", len(got), len(want))
	}
	if at := lost.mustProduce(lost.partition("keep", 0), testBatch{values: []string{"new"}}); int(at) != len(want) {
		c.t.Errorf("a new record has offset %d, wanted %d", at, len(want))
	}
	time.Sleep(2 * time.Second) // the others apply it, or fail
}

// TestDeletionWhileCatchingUp deletes a topic, or has retention remove its records, while a node fetches them.
func TestDeletionWhileCatchingUp(t *testing.T) {
	remove := map[string]func(*testNode){
		"topic": func(n *testNode) { n.delete("gone") },
		"records": func(n *testNode) {
			p := n.partition("gone", 0)
			_, end := bounds(n.cluster.t, p)
			if _, err := n.DeleteRecords(context.Background(), p, end); err != nil {
				n.cluster.t.Fatal(err)
			}
		},
		"topic that grows": func(n *testNode) {
			n.fill(n.partition("gone", 0), 300<<10)
			n.delete("gone")
		},
	}
	sampled := map[string]string{"topic": "kept", "records": "beyond the limit", "topic that grows": "nothing is kept"}
	for what, remove := range remove {
		for name, limit := range map[string]int64{"kept": 0, "beyond the limit": 1 << 20, "nothing is kept": -1} {
			t.Run(fmt.Sprintf("%s, %s", what, name), func(t *testing.T) {
				sample(t, sampled[what] == name)
				bubble.Test(t, func(t *testing.T) {
					c, lost, disk := catchingUp(t, func(c *testConfig) { c.settings.MaxCatchUpBytes = limit })
					n := c.leader("keep", 0)
					want := n.read(n.partition("keep", 0), 0)
					before := len(n.log.Segments())
					remove(n)
					time.Sleep(8 * time.Second)
					if left := len(n.log.Segments()); (left < before-10) != (limit != 0) || limit == 0 && lost.Ready() == nil {
						t.Errorf("of %d segments %d are left, the node is ready: %v", before, left, lost.Ready())
					}
					c.awaitReady()
					disk.node.Store(nil)
					c.eventually("room", func() error {
						for id, n := range c.nodes {
							if left := len(n.log.Segments()); left > before*3/4 {
								return fmt.Errorf("node %d has %d segments of %d", id, left, before)
							}
						}
						return nil
					})
					c.mustServe(lost, want)
				})
			})
		}
	}
}

// TestRetentionIgnoresLostNode: segments that a node needs are removed when it does not come back.
func TestRetentionIgnoresLostNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, lost, disk := catchingUp(t, nil)
		n := c.leader("keep", 0)
		before := len(n.log.Segments())
		n.delete("gone")
		time.Sleep(5 * time.Second)
		if left := len(n.log.Segments()); left < before-10 {
			t.Errorf("%d segments of %d are left while a node needs them", left, before)
		}
		disk.node.Store(nil)
		lost.stop()
		time.Sleep(45 * time.Second)
		if left := len(n.log.Segments()); left > before*3/4 {
			t.Errorf("%d segments of %d are left for a node that is gone", left, before)
		}
	})
}

// TestLeadersChangeWhileCatchingUp has the node fetch from one leader after the other, while topics are deleted.
func TestLeadersChangeWhileCatchingUp(t *testing.T) {
	for _, limit := range shortOr([]int64{-1}, []int64{0, -1}) {
		bubble.Test(t, func(t *testing.T) {
			c, lost, disk := catchingUp(t, func(c *testConfig) { c.settings.MaxCatchUpBytes = limit })
			n := c.leader("keep", 0)
			want := n.read(n.partition("keep", 0), 0)
			n = c.transferLeadership(n)
			n.fill(n.partition("gone", 0), 100<<10)
			n.delete("gone")
			time.Sleep(7 * time.Second)
			n = c.transferLeadership(n)
			time.Sleep(7 * time.Second)
			c.transferLeadership(n)
			disk.delay.Store(disk.delay.Load() / 10)
			c.awaitReady()
			disk.node.Store(nil)
			c.mustServe(lost, want)
		})
	}
}

// TestIncompleteLog starts a node whose snapshot needs entries that are missing, because they were deleted while it
// caught up or because a segment was lost: the node gets them from the others. While these need its vote, it does not give
// up what it has.
func TestIncompleteLog(t *testing.T) {
	for name, victim := range map[string]func(n, lost *testNode) *testNode{
		"snapshot of another node": func(_, lost *testNode) *testNode { return lost },
		"snapshot of its own": func(n, lost *testNode) *testNode {
			n.mustProduce(n.partition("keep", 0), testBatch{values: []string{"newer than the other node's snapshot"}})
			return lost
		},
		"a segment was lost": func(n, lost *testNode) *testNode {
			for id, other := range n.cluster.nodes {
				if id != n.id && id != lost.id {
					return other
				}
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c, lost, disk := catchingUp(t, nil)
				disk.node.Store(nil)
				c.awaitReady()
				n := c.leader("keep", 0)
				lost = victim(n, lost)
				time.Sleep(time.Second) // until it has applied everything
				if err := lost.replication.Group(1).Snapshot(); err != nil {
					t.Fatal(err)
				}
				want := n.read(n.partition("keep", 0), 0)
				segments := lost.log.Segments()
				// The log keeps a segment that supersedes entries of an earlier one.
				if !slices.ContainsFunc(segments[len(segments)/2:], func(s log.SegmentInfo) bool { return lost.log.Remove(s.Number) == nil }) {
					t.Fatal("no segment could be removed")
				}
				lost.stop()
				if err := lost.fs.RemoveAll("data/index"); err != nil {
					t.Fatal(err)
				}
				n.stop()
				err := lost.startOnce()
				if needed, ok := errors.AsType[*replication.VoteNeededError](err); !ok || !strings.Contains(needed.WaitingFor, fmt.Sprint(n.id)) {
					t.Errorf("while node %d is down, the start says %v", n.id, err)
				}
				lost.stop()
				n.start()
				time.Sleep(5 * time.Second)
				if err := lost.startOnce(); !errors.Is(err, replication.ErrRejoin) {
					t.Errorf("the start says %v", err)
				}
				lost.stop()
				lost.start()
				c.mustServe(lost, want)
			})
		})
	}
}

// TestTwoNodesCatchUp has two nodes of five fetch at the same time, one of them faster, while a topic is deleted.
func TestTwoNodesCatchUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		slow := newSlowNode(200 * time.Millisecond)
		c := newTestCluster(t, 5, func(c *testConfig) {
			small(c)
			c.disk = slow.wrap
		})
		c.create("keep", 1)
		c.create("gone", 1)
		n := c.leader("keep", 0)
		for range 4 {
			n.fill(n.partition("keep", 0), 100<<10)
			n.fill(n.partition("gone", 0), 300<<10)
		}
		time.Sleep(2 * time.Second)
		want := n.read(n.partition("keep", 0), 0)
		first, second := c.nodes[n.id%5+1], c.nodes[(n.id+1)%5+1]
		for _, lost := range []*testNode{first, second} {
			lost.stop()
			if err := lost.fs.RemoveAll("data"); err != nil {
				t.Fatal(err)
			}
		}
		slow.node.Store(first)
		first.start()
		second.start()
		time.Sleep(3 * time.Second)
		n.delete("gone")
		c.awaitReady()
		slow.node.Store(nil)
		for _, lost := range []*testNode{first, second} { // what they have is enough to rebuild the index, which checks for gaps
			lost.stop()
			if err := lost.fs.RemoveAll("data/index"); err != nil {
				t.Fatal(err)
			}
			lost.start()
			c.awaitReady()
			lost.checkStateUnchanged()
			if end, err := lost.partition("keep", 0).HighWatermark(); err != nil || int(end) != len(want) {
				t.Errorf("node %d ends at %d, wanted %d: %v", lost.id, end, len(want), err)
			}
		}
	})
}
