package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/tests/testcluster"
)

// A growingCluster begins as a single node, which the others join.
type growingCluster struct {
	*testCluster
	members []int
	load    *load
}

// start starts a node with the flags that it has at each start.
func (c *growingCluster) start(node int) {
	c.Flags = []string{"--disk-hang", "1m", "--raft", c.Raft(node)}
	if node > 1 {
		c.Flags = append(c.Flags, "--join", c.Raft(node-1))
	}
	c.Start(node)
}

// crash kills a node and starts it again, and waits until the producer carries on.
func (c *growingCluster) crash(node int) {
	c.Kill(node)
	c.start(node)
	c.load.await(c.t, 100)
}

func (c *growingCluster) httpFlag() string {
	var addresses []string
	for _, node := range c.members {
		addresses = append(addresses, c.HTTP(node))
	}
	return "--http=" + strings.Join(addresses, ",")
}

// join adds a node, and kills one as soon as the cluster has admitted it.
func (c *growingCluster) join(node, killed int) {
	c.start(node)
	c.Eventually(fmt.Sprint("the admission of node ", node), func(ctx context.Context) error {
		body, err := testcluster.Get(ctx, c.Security, c.HTTP(c.members[0])+"/v1/cluster/nodes")
		if err == nil && !strings.Contains(string(body), c.Raft(node)) {
			err = fmt.Errorf("the nodes are %s", body)
		}
		return err
	})
	c.crash(killed)
	c.members = append(c.members, node)
	c.awaitHealth()
}

// remove removes a node, and kills another one as soon as the cluster has accepted that. If that is the
// same node, it is killed first and stays dead.
func (c *growingCluster) remove(node, killed int) {
	c.members = slices.DeleteFunc(c.members, func(member int) bool { return member == node })
	if killed == node {
		c.Kill(node)
		c.load.await(c.t, 100)
	} else {
		mustStela(c.t, "", "cluster", "remove", strconv.Itoa(node), "--timeout=0", c.httpFlag())
		c.crash(killed)
		testcluster.Eventually(c.t, "the exit of the removed node", func(context.Context) error {
			if c.Process(node).Running() {
				return fmt.Errorf("node %d runs", node)
			}
			return nil
		})
		if err := c.Process(node).Err(); err != nil {
			c.t.Errorf("the removed node %d has exited with %v", node, err)
		}
		c.Kill(node)
	}
	c.Eventually("the removal", func(context.Context) error { // It can be repeated, and fails while a leader is elected.
		if out, problems, _ := stela(c.t, "", "cluster", "remove", strconv.Itoa(node), c.httpFlag()); !strings.Contains(out, "is removed") {
			return fmt.Errorf("the output is %q", out+problems)
		}
		return nil
	})
	c.awaitHealth()
}

func (c *growingCluster) awaitHealth() {
	mustStela(c.t, "", "cluster", "health", "--wait", c.httpFlag())
	c.load.await(c.t, 100)
	c.t.Logf("the nodes are %v", c.members)
}

// TestGrowAndShrink takes a cluster from one node to three, five and three, none of which is among the
// first three. A node is killed during each change. The clients are told only of the first node.
func TestGrowAndShrink(t *testing.T) {
	t.Parallel()
	c := &growingCluster{testCluster: newTestCluster(t, 6), members: []int{1}}
	c.Size = 1
	c.start(1)
	c.AwaitReady()
	c.createTopic(loadTopic, loadPartitions, nil)
	fillBytes(t, c.testCluster, 40<<20)
	// A client learns of new nodes only when it refreshes its metadata, and this test replaces all
	// nodes in far less than the usual five minutes.
	refresh := kgo.MetadataMaxAge(250 * time.Millisecond)
	c.load = startLoad(c.testCluster, refresh)
	group := &groupReaders{seen: map[int64]int{}, committed: map[int32]int64{}}
	leave := group.start(c.testCluster, refresh)
	admin := kadm.NewClient(c.client())

	c.join(2, 1)
	c.join(3, 3)
	c.Eventually("a new topic that several nodes lead", func(ctx context.Context) error {
		defer func() { _, _ = admin.DeleteTopic(ctx, "new") }() // The next attempt reports a failure.
		if _, err := admin.CreateTopic(ctx, 6, -1, nil, "new"); err != nil {
			return err
		}
		topics, err := admin.ListTopics(ctx, "new")
		leaders := map[int32]bool{}
		for _, partition := range topics["new"].Partitions {
			leaders[partition.Leader] = true
		}
		if err == nil && (len(leaders) < 2 || leaders[-1]) {
			err = fmt.Errorf("its leaders are %v", slices.Collect(maps.Keys(leaders)))
		}
		return err
	})
	c.join(4, 2)
	c.join(5, 5)
	c.remove(1, 4)
	c.remove(2, 2)
	c.join(6, 3)
	c.remove(3, 6)

	c.seeds = []string{c.Kafka(4), c.Kafka(5), c.Kafka(6)}
	c.load.stop(t, c.testCluster)
	group.awaitAll(t, c.load)
	leave()
	group.checkCommitted(t, c.testCluster)
}
