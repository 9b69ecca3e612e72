package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	loadTopic      = "load"
	loadPartitions = 6
	// loadInterval is the time between two records of the load.
	loadInterval = 2 * time.Millisecond
	// loadInFlight bounds the records that are not acknowledged yet.
	loadInFlight = 2000
)

// A load writes numbered records until it is stopped, and remembers which were acknowledged.
type load struct {
	cancel context.CancelFunc
	done   chan struct{}

	mu      sync.Mutex // guards the fields below
	acked   map[int64]bool
	failed  []error
	sent    int64
	changed chan struct{} // closed and replaced when a record is acknowledged
}

// startLoad starts writing with an idempotent producer and acks=all.
func startLoad(c *testCluster, options ...kgo.Opt) *load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{cancel: cancel, done: make(chan struct{}), acked: map[int64]bool{}, changed: make(chan struct{})}
	cl := c.client(append(options, kgo.DefaultProduceTopic(loadTopic), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(0),
		kgo.MaxBufferedRecords(loadInFlight), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))...)
	go l.write(ctx, cl)
	return l
}

// write runs until stop.
func (l *load) write(ctx context.Context, cl *kgo.Client) {
	defer close(l.done)
	ticker := time.NewTicker(loadInterval)
	defer ticker.Stop()
	for number := int64(0); ctx.Err() == nil; number++ {
		<-ticker.C
		l.mu.Lock()
		l.sent++
		l.mu.Unlock()
		cl.Produce(context.Background(), kgo.StringRecord(strconv.FormatInt(number, 10)), func(_ *kgo.Record, err error) { l.acknowledged(number, err) })
	}
	flushing, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := cl.Flush(flushing); err != nil {
		l.acknowledged(-1, fmt.Errorf("flush: %w", err))
	}
}

func (l *load) acknowledged(number int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.failed = append(l.failed, err)
		return
	}
	l.acked[number] = true
	close(l.changed)
	l.changed = make(chan struct{})
}

// await waits until the given number of additional records is acknowledged.
func (l *load) await(t *testing.T, more int) {
	t.Helper()
	deadline := time.After(testTimeout)
	l.mu.Lock()
	wanted := len(l.acked) + more
	l.mu.Unlock()
	for {
		l.mu.Lock()
		count, changed := len(l.acked), l.changed
		l.mu.Unlock()
		if count >= wanted {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("%d of %d records acknowledged after %v", count-wanted+more, more, testTimeout)
		}
	}
}

// stop ends the load and checks that the cluster stored every acknowledged record.
func (l *load) stop(t *testing.T, c *testCluster) {
	t.Helper()
	l.cancel()
	<-l.done
	for _, err := range l.failed {
		t.Errorf("a record failed: %v", err)
		break
	}
	seen := readNumbers(t, c)
	lost, twice := 0, 0
	for number := range l.acked {
		if seen[number] == 0 {
			lost++
		}
	}
	for _, times := range seen {
		if times > 1 {
			twice++
		}
	}
	t.Logf("%d records sent, %d acknowledged, %d read; %d lost, %d duplicated", l.sent, len(l.acked), len(seen), lost, twice)
	if lost > 0 || twice > 0 {
		t.Errorf("%d acknowledged records lost, %d records twice", lost, twice)
	}
}

// readNumbers reads the load's topic and counts how often each number occurs.
func readNumbers(t *testing.T, c *testCluster) map[int64]int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()
	cl := c.client(kgo.ConsumeTopics(loadTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	var ends kadm.ListedOffsets
	testcluster.Eventually(t, "the ends of "+loadTopic, func(ctx context.Context) (err error) {
		ends, err = cli.ListOffsets(ctx, kadm.NewClient(cl).ListEndOffsets, loadTopic)
		return err
	})
	left := map[int32]int64{}
	ends.Each(func(end kadm.ListedOffset) {
		if end.Offset > 0 {
			left[end.Partition] = end.Offset
		}
	})
	seen := map[int64]int{}
	next := map[int32]int64{}
	for len(left) > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("read with %v left: %v", left, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset != next[r.Partition] {
				t.Errorf("partition %d: offset %d follows %d", r.Partition, r.Offset, next[r.Partition]-1)
			}
			next[r.Partition] = r.Offset + 1
			number, err := strconv.ParseInt(string(r.Value), 10, 64)
			if err != nil {
				t.Errorf("partition %d offset %d: %v", r.Partition, r.Offset, err)
			}
			seen[number]++
			if r.Offset+1 >= left[r.Partition] {
				delete(left, r.Partition)
			}
		})
	}
	return seen
}

// TestKillLeader repeatedly kills the leader of a shard under load. No acknowledged record is lost
// or duplicated. The benchmark measures the pause in acknowledgements, and the tests of package
// replication bound it in virtual time.
func TestKillLeader(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	c.createTopic(loadTopic, loadPartitions, nil)
	l := startLoad(c)
	l.await(t, 100)
	asking := c.client()
	for range rounds(t) {
		leader := c.leader(asking, loadTopic, 0)
		c.Kill(leader)
		l.await(t, loadInFlight/4)
		c.Start(leader)
		c.AwaitReady()
	}
	l.stop(t, c)
}

// TestKillAll repeatedly kills all three nodes at once.
func TestKillAll(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	c.createTopic(loadTopic, loadPartitions, nil)
	l := startLoad(c)
	l.await(t, 100)
	random := rand.New(rand.NewPCG(1, 1))
	for range rounds(t) {
		l.await(t, loadInFlight/8)
		var all sync.WaitGroup
		for node := 1; node <= 3; node++ {
			all.Go(func() { c.Kill(node) })
		}
		all.Wait()
		for _, i := range random.Perm(3) {
			c.Start(i + 1)
		}
		l.await(t, 1)
	}
	c.AwaitReady()
	l.stop(t, c)
}
