package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	loadTopic      = "load"
	loadPartitions = 6
	// loadInterval is the time between two records of the load.
	loadInterval = 2 * time.Millisecond
	// loadInFlight bounds the records that are not acknowledged yet.
	loadInFlight = 2000

	// Limits for the time without acknowledgements after a leader is killed.
	maxMedianOutage = 1500 * time.Millisecond
	maxOutage       = 3 * time.Second
)

// A load writes numbered records until it is stopped, and remembers which were acknowledged.
type load struct {
	cancel context.CancelFunc
	done   chan struct{}

	mu      sync.Mutex // guards the fields below
	acked   map[int64]bool
	failed  []error
	sent    int64
	lastAck time.Time
	gap     time.Duration // the longest time between two acknowledgements since the last resetLongestGap
	changed chan struct{} // closed and replaced when a record is acknowledged
}

// startLoad starts writing with an idempotent producer and acks=all.
func startLoad(c *testCluster, options ...kgo.Opt) *load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{cancel: cancel, done: make(chan struct{}), acked: map[int64]bool{}, lastAck: time.Now(), changed: make(chan struct{})}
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
	now := time.Now()
	l.gap = max(l.gap, now.Sub(l.lastAck))
	l.lastAck = now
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

// resetLongestGap returns the longest time without an acknowledgement since the last call.
func (l *load) resetLongestGap() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	gap := l.gap
	l.gap = 0
	return gap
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
	eventually(t, "the ends of "+loadTopic, func(ctx context.Context) (err error) {
		ends, err = listOffsets(ctx, kadm.NewClient(cl).ListEndOffsets, loadTopic)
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
		if err := firstError(fetches.Err0(), fetchError(fetches)); err != nil {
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

// TestKillLeader repeatedly kills the leader of a shard under load. A busy machine may exceed the limits in one trial, so
// the test fails only if a second trial exceeds them too.
func TestKillLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	c := newTestCluster(t, 3)
	c.startAll()
	c.createTopic(loadTopic, loadPartitions, nil)
	l := startLoad(c)
	l.await(t, 100)
	for trial := 1; ; trial++ {
		gaps := killLeaders(t, c, l)
		median, longest := gaps[len(gaps)/2], gaps[len(gaps)-1]
		t.Logf("%d leaders killed; time without an acknowledgement: median %v, longest %v, all %v",
			len(gaps), median.Round(time.Millisecond), longest.Round(time.Millisecond), rounded(gaps))
		if median <= maxMedianOutage && longest <= maxOutage {
			break
		}
		if trial == 2 {
			t.Errorf("want a median of at most %v and a maximum of %v", maxMedianOutage, maxOutage)
			break
		}
	}
	l.stop(t, c)
}

// killLeaders returns the times without acknowledgements, in ascending order.
func killLeaders(t *testing.T, c *testCluster, l *load) []time.Duration {
	t.Helper()
	asking := c.client()
	var gaps []time.Duration
	for range rounds(t) {
		leader := c.leader(asking, loadTopic, 0)
		stalls := watchStalls()
		l.await(t, 1) // start measuring after an acknowledgement
		l.resetLongestGap()
		c.kill(leader)
		l.await(t, loadInFlight/4)
		gap, stall := l.resetLongestGap(), stalls()
		if stall > time.Second/4 {
			t.Logf("the machine stood still for %v of %v without an acknowledgement", stall.Round(time.Millisecond), gap.Round(time.Millisecond))
			gap = max(0, gap-stall)
		}
		gaps = append(gaps, gap)
		c.start(leader)
		c.ready()
	}
	slices.Sort(gaps)
	return gaps
}

// watchStalls measures how long this process is not scheduled although it is always runnable. The nodes are then likely to
// be stalled as well. The returned function ends the measurement and returns the longest stall.
func watchStalls() func() time.Duration {
	const every = 10 * time.Millisecond
	longest, stop := make(chan time.Duration), make(chan struct{})
	go func() {
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		late, last := time.Duration(0), time.Now()
		for {
			select {
			case <-ticker.C:
				now := time.Now()
				late, last = max(late, now.Sub(last)-every), now
			case <-stop:
				longest <- max(late, time.Since(last)-every)
				return
			}
		}
	}()
	return func() time.Duration {
		close(stop)
		return <-longest
	}
}

func rounded(durations []time.Duration) []time.Duration {
	short := make([]time.Duration, len(durations))
	for i, d := range durations {
		short[i] = d.Round(10 * time.Millisecond)
	}
	return short
}

// TestKillAll repeatedly kills all three nodes at once.
func TestKillAll(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	c := newTestCluster(t, 3)
	c.startAll()
	c.createTopic(loadTopic, loadPartitions, nil)
	l := startLoad(c)
	l.await(t, 100)
	var outages []time.Duration
	for range rounds(t) {
		l.await(t, loadInFlight/8)
		var all sync.WaitGroup
		for node := 1; node <= 3; node++ {
			all.Go(func() { c.kill(node) })
		}
		all.Wait()
		began := time.Now()
		for _, i := range rand.Perm(3) {
			c.start(i + 1)
		}
		l.await(t, 1)
		outages = append(outages, time.Since(began))
	}
	c.ready()
	l.stop(t, c)
	slices.Sort(outages)
	t.Logf("%d times all nodes killed; from restart to the first acknowledgement: median %v, longest %v",
		len(outages), outages[len(outages)/2].Round(time.Millisecond), outages[len(outages)-1].Round(time.Millisecond))
}
