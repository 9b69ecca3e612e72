package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

func limited(config *testConfig) { config.segment, config.diskBytes = 1<<20, 64<<20 }

// checkHealthy fails the test when a node reported a fatal error.
func (c *testCluster) checkHealthy() {
	c.t.Helper()
	for id, n := range c.nodes {
		select {
		case err := <-n.fatal:
			c.t.Fatalf("node %d failed: %v", id, err)
		default:
		}
	}
}

// fillUp produces until records are refused, and returns how many were accepted.
func (c *testCluster) fillUp(topic string) int {
	c.t.Helper()
	value := strings.Repeat("x", 100_000)
	for taken := 0; ; taken++ {
		c.checkHealthy()
		n := c.leader(topic, 0)
		switch err := n.produce(n.partition(topic, 0), testBatch{values: []string{value}}).Err; {
		case errors.Is(err, apierr.ErrStorage):
			c.t.Logf("refused after %d: %v", taken, err)
			return taken
		case err != nil:
			c.t.Fatalf("record %d: %v", taken, err)
		case taken > 2000:
			c.t.Fatal("the disks take more than they have")
		}
		time.Sleep(time.Millisecond)
	}
}

func (c *testCluster) remove(topic string) {
	c.t.Helper()
	c.eventually("deletion of "+topic, func() error {
		result, err := c.anyNode().Metadata().DeleteTopics(context.Background(), &meta.DeleteTopics{Topics: []meta.TopicRef{{Name: topic}}})
		if err == nil {
			err = result.Topics[0].Err
		}
		return err
	})
}

// resumes waits until records are accepted again.
func (c *testCluster) resumes(topic string) {
	c.t.Helper()
	start := time.Now()
	c.eventually("records are taken again", func() error {
		c.checkHealthy()
		n := c.leader(topic, 0)
		return n.produce(n.partition(topic, 0), testBatch{values: []string{"after"}}).Err
	})
	c.t.Logf("taken again after %v", time.Since(start))
}

// TestDisksFilledByRecords fills all disks with one topic. No node fails, accepted records are there, and deleting the
// topic makes room.
func TestDisksFilledByRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, limited)
		c.create("big", 1)
		c.create("small", 1)
		for range shortOr(1, 3) {
			taken := c.fillUp("big")
			if taken < 100 {
				t.Errorf("only %d records were taken", taken)
			}
			n := c.leader("big", 0)
			if got := n.read(n.partition("big", 0), 0); len(got) != taken {
				t.Errorf("%d of %d records are there", len(got), taken)
			}
			time.Sleep(time.Minute)
			c.remove("big")
			c.resumes("small")
			time.Sleep(time.Minute) // until all of it is gone
			c.create("big", 1)
		}
	})
}

// TestDisksFilledByOthers has another program fill the disks of some nodes, to the last byte.
func TestDisksFilledByOthers(t *testing.T) {
	sampled := map[string]string{"delete the topic": "[1]", "make room": "[2 3]", "restart, delete the topic": "[1 2 3]"}
	for _, full := range [][]int32{{1}, {2}, {3}, {1, 2}, {2, 3}, {1, 2, 3}} {
		for _, way := range []string{"delete the topic", "make room", "restart, delete the topic"} {
			t.Run(fmt.Sprint(full, " ", way), func(t *testing.T) {
				sample(t, sampled[way] == fmt.Sprint(full))
				bubble.Test(t, func(t *testing.T) {
					c := newTestCluster(t, 3, limited)
					c.create("big", 1)
					c.create("small", 1)
					n := c.leader("big", 0)
					for range 100 {
						n.mustProduce(n.partition("big", 0), testBatch{values: []string{strings.Repeat("x", 100_000)}})
						time.Sleep(time.Millisecond)
					}
					for _, id := range full {
						c.nodes[id].limitedDisk.Fill(0)
					}
					time.Sleep(time.Second)
					c.fillUp("small")
					time.Sleep(shortOr(time.Minute, 10*time.Minute))
					c.checkHealthy()
					if strings.HasPrefix(way, "restart") {
						for _, id := range full {
							c.nodes[id].stop()
							c.nodes[id].start()
						}
						time.Sleep(time.Minute)
					}
					if way == "make room" {
						for _, id := range full {
							c.nodes[id].limitedDisk.Fill(-1)
						}
					} else {
						c.remove("big")
					}
					c.resumes("small")
				})
			})
		}
	}
}

// TestFewSegmentsOnFullDisks deletes a topic that has no more segments than Raft keeps for followers, on disks that
// another program has filled since: no other room is left.
func TestFewSegmentsOnFullDisks(t *testing.T) {
	for _, full := range [][]int32{{1}, {2, 3}, {1, 2, 3}} {
		for _, records := range []int{15, 25, 40} {
			t.Run(fmt.Sprint(full, " ", records), func(t *testing.T) {
				sample(t, len(full) == 3 && records == 25)
				bubble.Test(t, func(t *testing.T) {
					c := newTestCluster(t, 3, func(config *testConfig) { config.segment, config.diskBytes = 1<<20, 128<<20 }) // the ballast is smaller than the room that is kept for deletions
					c.create("big", 1)
					c.create("small", 1)
					value := strings.Repeat("x", 100_000)
					n := c.leader("big", 0)
					for range records {
						n.mustProduce(n.partition("big", 0), testBatch{values: []string{value}})
						time.Sleep(time.Millisecond)
					}
					time.Sleep(time.Second)
					for _, id := range full {
						c.nodes[id].limitedDisk.Fill(0)
					}
					time.Sleep(2 * time.Second)
					c.fillUp("small")
					c.remove("big")
					c.resumes("small")
				})
			})
		}
	}
}
