package broker

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// checkLevels checks the feature level of all shards on all running nodes.
func (c *testCluster) checkLevels(when string, want uint32) {
	c.t.Helper()
	for id, n := range c.nodes {
		if n.Broker == nil {
			continue
		}
		if got := n.levels(); slices.ContainsFunc(got, func(level uint32) bool { return level != want }) {
			c.t.Errorf("%s, node %d: levels %d, wanted %d", when, id, got, want)
		}
	}
}

// TestFeatureLevelOfNewCluster: a cluster of new nodes gets the newest level by itself, and keeps it over restarts and
// without an index.
func TestFeatureLevelOfNewCluster(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, nodes, func(c *testConfig) { c.shards = 2 })
				c.checkLevels("new", meta.NewestLevel)
				for _, n := range c.nodes {
					n.stop()
				}
				for _, n := range c.nodes {
					n.start()
				}
				c.awaitReady()
				c.awaitLevel()
				c.rebuild()
				c.awaitLevel()
			})
		})
	}
}

// TestFeatureLevelIsFirst: the first entry of a single node's data shard has the level, so that nothing is ever written
// below it.
func TestFeatureLevelIsFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 1)
		n := c.leader("t", 0)
		n.mustProduce(n.partition("t", 0), testBatch{values: []string{"a"}})
		raised := false
		err := n.log.Shard(1).Scan(0, math.MaxInt64, func(e log.EntryInfo, b []byte) error {
			if e.Kind != 0 || len(b) == 0 { // Raft's own
				return nil
			}
			footer, err := record.ParseFooter(b)
			if err != nil {
				return err
			}
			for command := range footer.Commands() {
				raised = raised || command.Kind == kinds.CommandFeatureLevel
			}
			if !raised {
				t.Errorf("entry %d comes before the level", e.Index)
			}
			return nil
		})
		if err != nil || !raised {
			t.Errorf("the level is in no entry: %v", err)
		}
	})
}

// TestFeatureLevelWaitsForAllNodes: as long as one node holds the floor, or is down and may come back with it,
// the level stays there.
func TestFeatureLevelWaitsForAllNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := map[int32]uint32{1: meta.FloorLevel, 2: meta.FloorLevel, 3: meta.FloorLevel}
		c := newTestCluster(t, 3, func(c *testConfig) { c.settings.HeldLevel = old[c.node] })
		c.create("t", 1)
		for id := range int32(3) {
			n := c.nodes[id+1]
			time.Sleep(10 * time.Second)
			c.checkLevels(fmt.Sprintf("before the upgrade of node %d", n.id), meta.FloorLevel)
			n.stop()
			delete(old, n.id)
			time.Sleep(10 * time.Second)
			c.checkLevels(fmt.Sprintf("without node %d", n.id), meta.FloorLevel)
			n.start()
			c.awaitReady()
		}
		c.awaitLevel()
		c.checkLevels("after the last upgrade", meta.NewestLevel)
		n := c.leader("t", 0)
		n.mustProduce(n.partition("t", 0), testBatch{values: []string{"a"}})
	})
}

// clusterBesideOlderNode returns a new cluster whose node 3 reports a level below the floor. The nodes keep running
// after they have refused it.
func clusterBesideOlderNode(t *testing.T) *testCluster {
	c := &testCluster{t: t, pipes: network.NewPipes(), nodes: map[int32]*testNode{}}
	c.tune = func(config *testConfig) {
		config.settings.HeldLevel = map[int32]uint32{3: meta.FloorLevel - 1}[config.node]
	}
	for id := range int32(3) {
		c.nodes[id+1] = &testNode{cluster: c, id: id + 1, fs: vfs.NewMem(), dir: "data"}
	}
	for _, n := range c.nodes {
		n.start()
		t.Cleanup(n.stop)
	}
	for id, n := range c.nodes {
		if err := <-n.fatal; !strings.Contains(err.Error(), "nodes [3] run a release before 0.8.0") {
			t.Errorf("node %d exits with %v", id, err)
		}
	}
	return c
}

func TestNothingIsWrittenBelowTheFloor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clusterBesideOlderNode(t)
		leader, outcome := c.shardLeader(1), make(chan error, 1)
		leader.shard(1).propose(layout.AppendLevel(nil, 1), func(err error) { outcome <- err })
		for id, n := range c.nodes {
			_, err := n.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{plainTopic("t", 1)}})
			if !errors.Is(err, apierr.ErrNotController) || n.View().Version() > 0 {
				t.Errorf("node %d has version %d of the metadata after creating a topic: %v", id, n.View().Version(), err)
			}
			if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "feature level 10") || n.cleans.Load() {
				t.Errorf("node %d cleans (%t), or is ready: %v", id, n.cleans.Load(), err)
			}
		}
		c.checkLevels("beside an older node", 0)
		if len(outcome) > 0 {
			t.Errorf("the proposal has not waited: %v", <-outcome)
		}
	})
}

func TestFloorDoesNotWaitForANodeThatIsDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clusterBesideOlderNode(t)
		for _, n := range c.nodes {
			n.stop()
		}
		c.nodes[1].start()
		c.nodes[2].start()
		c.awaitReady()
		c.create("t", 1)
		n := c.leader("t", 0)
		n.mustProduce(n.partition("t", 0), testBatch{values: []string{"a"}})
		time.Sleep(5 * time.Second)
		c.checkLevels("without node 3", meta.FloorLevel)
		if !n.cleans.Load() {
			t.Error("the cleaning has not started")
		}
	})
}

// TestFeatureLevelFollowsLeadership: a shard whose leader was lost before it wrote the level gets it from the next one.
func TestFeatureLevelFollowsLeadership(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		held := meta.FloorLevel
		c := newTestCluster(t, 3, func(c *testConfig) { c.settings.HeldLevel = held })
		for _, n := range c.nodes {
			n.stop()
		}
		held = 0
		for _, n := range c.nodes {
			n.start()
		}
		c.awaitReady()
		for range 3 {
			c.transferLeadership(c.shardLeader(1))
		}
		c.awaitLevel()
	})
}

// TestFeatureLevelOfNewerRelease: a node does not start on the state of a release that knows more, and says so in one line.
func TestFeatureLevelOfNewerRelease(t *testing.T) {
	for _, shard := range []record.Shard{record.Metadata, 1} {
		t.Run(fmt.Sprint("shard ", shard), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 1, nil)
				n := c.anyNode()
				batch := n.index.NewBatch()
				defer batch.Close()
				row := []byte{99, 0, 0, 0}
				if shard == record.Metadata {
					row = row[:1]
				}
				batch.Put(shard, []byte{kinds.RowFeatureLevel}, row)
				if err := batch.Commit(); err != nil {
					t.Fatal(err)
				}
				n.stop()
				n.start()
				time.Sleep(time.Second)
				select {
				case err := <-n.fatal:
					if text := err.Error(); !strings.Contains(text, "feature level 99") || strings.Contains(text, "\n") {
						t.Errorf("error %q", text)
					}
				default:
					t.Error("the node started")
				}
				for len(n.fatal) > 0 {
					<-n.fatal
				}
			})
		})
	}
}

func (c *testCluster) shardLeader(id record.Shard) *testNode {
	c.t.Helper()
	var found *testNode
	c.eventually("leader", func() error {
		for _, n := range c.nodes {
			if s := n.shard(id); s != nil && s.isLeading() {
				found = n
				return nil
			}
		}
		return apierr.ErrLeaderNotAvailable
	})
	return found
}
