package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/tests/testcluster"
)

// TestRestartInTurn restarts the nodes of a cluster under load one at a time, as an upgrade does.
func TestRestartInTurn(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	c.createTopic(loadTopic, loadPartitions, nil)
	l := startLoad(c)
	l.await(t, 100)
	c.restartInTurn(l)
	l.stop(t, c)
}

// restartInTurn restarts all nodes under load, each when the one before is ready.
func (c *testCluster) restartInTurn(l *load) {
	c.t.Helper()
	for node := 1; node <= c.Size; node++ {
		c.Stop(node)
		l.await(c.t, 200)
		c.Start(node)
		c.AwaitReady()
	}
}

// TestWipedNode deletes a node's data and restarts it. It joins with a new incarnation and copies everything from its peers.
func TestWipedNode(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	c.createTopic(loadTopic, loadPartitions, nil)
	fillBytes(t, c, 40<<20)
	l := startLoad(c)
	l.await(t, 100)
	for _, node := range []int{3, 2} {
		c.Kill(node)
		if err := os.RemoveAll(c.Directory(node)); err != nil {
			t.Fatal(err)
		}
		c.Start(node)
		c.AwaitReady()
	}
	// The remaining two nodes have copied all their data from their peers.
	c.Kill(1)
	l.await(t, 100)
	l.stop(t, c)
}

// fillBytes writes large records to a topic of its own.
func fillBytes(t *testing.T, c *testCluster, bytes int) {
	t.Helper()
	c.createTopic("bulk", 3, nil)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	cl := c.client(kgo.DefaultProduceTopic("bulk"))
	value := make([]byte, 10<<10)
	for i := range value {
		value[i] = byte(i * 7)
	}
	for range bytes / len(value) {
		cl.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("produce: %v", err)
			}
		})
	}
	if err := cl.Flush(ctx); err != nil {
		t.Fatal(err)
	}
}

// TestGroupThroughCrashes has a group of two members read a load while leaders are killed. No record is skipped, and
// committed offsets never go back.
func TestGroupThroughCrashes(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	c.createTopic(loadTopic, loadPartitions, nil)
	l := startLoad(c)
	g := &groupReaders{seen: map[int64]int{}, committed: map[int32]int64{}}
	leave := []func(){g.start(c), g.start(c)}
	for range 4 {
		l.await(t, 300)
		leader := c.leader(c.client(), loadTopic, 0)
		c.Kill(leader)
		l.await(t, 300)
		c.Start(leader)
		c.AwaitReady()
	}
	l.cancel()
	<-l.done
	g.awaitAll(t, l)
	for _, member := range leave {
		member()
	}
	again := 0
	for _, times := range g.seen {
		again += times - 1
	}
	t.Logf("%d records read, %d of them again after a crash", len(g.seen), again)
	g.checkCommitted(t, c)
}

// groupReaders records what the members of a group have read and committed.
type groupReaders struct {
	mu        sync.Mutex // guards the fields below
	seen      map[int64]int
	committed map[int32]int64 // by partition: the highest offset whose commit succeeded
}

const groupOfReaders = "readers"

// start adds a member to the group. The returned function has it leave.
func (g *groupReaders) start(c *testCluster, options ...kgo.Opt) (leave func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	cl := c.client(append(options, kgo.ConsumerGroup(groupOfReaders), kgo.ConsumeTopics(loadTopic), kgo.DisableAutoCommit(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.BlockRebalanceOnPoll(), kgo.SessionTimeout(10*time.Second),
		kgo.HeartbeatInterval(500*time.Millisecond))...)
	var member sync.WaitGroup
	member.Go(func() {
		g.read(ctx, c.t, cl)
		cl.CloseAllowingRebalance()
	})
	return func() { cancel(); member.Wait() }
}

// read polls and commits until ctx ends.
func (g *groupReaders) read(ctx context.Context, t *testing.T, cl *kgo.Client) {
	for ctx.Err() == nil {
		fetches := cl.PollFetches(ctx)
		records := fetches.Records()
		next := map[int32]int64{}
		g.mu.Lock()
		for _, r := range records {
			number, err := strconv.ParseInt(string(r.Value), 10, 64)
			if err != nil {
				t.Errorf("partition %d offset %d: %v", r.Partition, r.Offset, err)
			}
			g.seen[number]++
			next[r.Partition] = r.Offset + 1
		}
		g.mu.Unlock()
		if len(records) > 0 && cl.CommitRecords(ctx, records...) == nil {
			g.mu.Lock()
			for partition, offset := range next {
				g.committed[partition] = max(g.committed[partition], offset)
			}
			g.mu.Unlock()
		}
		cl.AllowRebalance()
	}
}

// awaitAll waits until the group has read every acknowledged record.
func (g *groupReaders) awaitAll(t *testing.T, l *load) {
	t.Helper()
	testcluster.Eventually(t, "a group that has read everything", func(context.Context) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		l.mu.Lock()
		defer l.mu.Unlock()
		missing := 0
		for number := range l.acked {
			if g.seen[number] == 0 {
				missing++
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d of %d records are missing", missing, len(l.acked))
		}
		return nil
	})
}

// checkCommitted checks that the cluster has the offsets whose commits succeeded.
func (g *groupReaders) checkCommitted(t *testing.T, c *testCluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	offsets, err := kadm.NewClient(c.client()).FetchOffsets(ctx, groupOfReaders)
	if err != nil {
		t.Fatal(err)
	}
	var partitions []int32
	for partition, least := range g.committed {
		partitions = append(partitions, partition)
		if offset, ok := offsets.Lookup(loadTopic, partition); !ok || offset.At < least {
			t.Errorf("partition %d is committed at %d, acknowledged was %d", partition, offset.At, least)
		}
	}
	slices.Sort(partitions)
	t.Logf("committed offsets hold in partitions %v", partitions)
}
