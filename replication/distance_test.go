package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const testRoundTrip = 60 * time.Millisecond

// newRegions starts a cluster with a node for each letter, which is its region. Node 1 leads all shards.
func newRegions(t *testing.T, regions string, roundTrip time.Duration, adjust func(*Config)) *testCluster {
	t.Helper()
	c := newCluster(t, len(regions), adjust)
	for a := range regions {
		for b := range a {
			if regions[a] != regions[b] {
				c.pipes.SetLink(fmt.Sprint("node", a+1), fmt.Sprint("node", b+1), network.Link{RoundTrip: roundTrip, BytesPerSecond: 1 << 30, BufferBytes: 16 << 20})
			}
		}
	}
	c.startAll()
	c.leader(1)
	for shard := range record.Shard(c.leader(1).node.Shards() + 1) {
		eventually(t, "node 1 leads", time.Minute, func() error {
			if leader := c.leader(shard); leader.number != 1 {
				return fmt.Errorf("node %d leads: %w", leader.number, leader.node.Group(shard).TransferLeadershipTo(t.Context(), 1))
			}
			return nil
		})
	}
	pass(time.Second)
	return c
}

// load proposes 3,000 entries a second to shard 1 of a node, until stop. That returns the sorted latencies
// of the entries that were committed.
func (n *testNode) load() (stop func() []time.Duration) {
	ctx, cancel := context.WithCancel(n.t.Context())
	var mu sync.Mutex // guards latencies
	var latencies []time.Duration
	var running sync.WaitGroup
	g, pool := n.node.Group(1), n.pool
	running.Go(func() {
		for ; ctx.Err() == nil; pass(time.Second / 3000) {
			start, term := time.Now(), g.Leader().Term
			p, err := g.Propose(entry(pool, "load", term), term)
			if err != nil {
				continue
			}
			running.Go(func() {
				if _, err := p.Wait(); err == nil {
					mu.Lock()
					defer mu.Unlock()
					latencies = append(latencies, time.Since(start))
				}
			})
		}
	})
	stop = func() []time.Duration {
		cancel()
		running.Wait()
		slices.Sort(latencies)
		return latencies
	}
	n.t.Cleanup(func() { stop() })
	return stop
}

func TestBusyWritesTakeOneRoundTrip(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		stop := newRegions(t, "abc", testRoundTrip, nil).nodes[1].load()
		pass(time.Second)
		latencies := stop()
		if median, worst := latencies[len(latencies)/2], slices.Max(latencies); median > testRoundTrip*11/10 || worst > testRoundTrip*13/10 {
			t.Errorf("the median is %v and the maximum %v", median, worst)
		}
	})
}

func TestDistantNodeGetsItsVoteUnderLoad(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newRegions(t, "abc", testRoundTrip, nil)
		c.nodes[1].load()
		n := c.nodes[3]
		n.crash(rand.New(rand.NewPCG(1, 1)), 0)
		n.wipe()
		n.start()
		eventually(t, "a vote", 4*time.Second, n.node.Group(1).Ready)
	})
}

func TestDistantNodeTakesOverUnderLoad(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newRegions(t, "abc", testRoundTrip, nil)
		c.nodes[1].load()
		pass(300 * time.Millisecond)
		if err := c.nodes[1].node.Group(1).TransferLeadershipTo(t.Context(), 3); err != nil || c.leader(1).number != 3 {
			t.Errorf("node %d leads: %v", c.leader(1).number, err)
		}
	})
}

// A distant node that was away for a moment gets the entries that it has missed in a few round trips.
func TestShortOutageOfADistantNode(t *testing.T) {
	smallTrail := func(config *Config) { config.SnapshotEntries, config.TrailingEntries = 1000, 100 }
	for _, test := range []struct {
		name          string
		away          int32
		adjust        func(*Config)
		changesLeader bool
	}{
		{"a follower needs no snapshot", 3, smallTrail, false},
		{"a former leader needs no snapshot", 1, smallTrail, false},
		{"the entries are of an earlier term", 3, nil, true},
	} {
		inBubble(t, func(t *testing.T) {
			c := newRegions(t, "abc", testRoundTrip, test.adjust)
			n := c.nodes[test.away]
			n.stop()
			stop := c.leader(1).load()
			pass(time.Second)
			stop()
			want := c.leader(1).disk.machine(1).list()
			if test.changesLeader {
				if err := c.leader(1).node.Group(1).TransferLeadership(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			n.start()
			start := time.Now()
			c.agree(1, want)
			// Raft alone would need 24 round trips.
			if took, restores := time.Since(start), n.disk.machine(1).restores; restores > 0 || took > 20*testRoundTrip {
				t.Errorf("%s: %d entries took %v, with %d snapshots", test.name, len(want), took, restores)
			}
		})
	}
}

func TestSnapshotFillsALongLink(t *testing.T) {
	const megabytes = 20
	inBubble(t, func(t *testing.T) {
		c := newRegions(t, "aab", testRoundTrip, smallWindow)
		n := c.nodes[3]
		want := c.large(1, "text", 10*megabytes, nil)
		c.agree(1, want)
		want = c.fill(1, "after", 20, want)
		n.stop()
		n.wipe()
		n.start()
		eventually(t, "the first entries", 10*time.Second, func() error {
			if n.log.Stats().BytesWritten < 1<<19 {
				return ErrNotReady
			}
			return nil
		})
		start := time.Now()
		c.agree(1, want)
		if took := time.Since(start); took > megabytes*3/4*testRoundTrip || n.disk.machine(1).restores == 0 {
			t.Errorf("%d MB took %v, with %d snapshots", megabytes, took, n.disk.machine(1).restores)
		}
	})
}

// Neither a missing plan nor a wrong one may do harm.
func TestSnapshotFromADistantLeaderWithoutAGoodPlan(t *testing.T) {
	wrongPlan := func(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
		from := binary.LittleEndian.Uint64(request[1:])
		return binary.LittleEndian.AppendUint64(slices.Clone(request[1:9]), from+15), nil
	}
	for _, plan := range []transport.Handler{nil, wrongPlan} {
		inBubble(t, func(t *testing.T) {
			c := newRegions(t, "aab", testRoundTrip, smallWindow)
			c.prepare = func(n *testNode) { n.node.endpoint.Handle(kinds.CallPlanFetches, false, plan) }
			for _, number := range []int32{2, 1} {
				c.nodes[number].stop()
				c.nodes[number].start()
			}
			c.prefer(1, 2)
			c.awaitLeaders(1, 2)
			want := c.large(1, "text", 30, nil)
			c.agree(1, want) // The leader keeps its entries until the distant node has them.
			want = c.fill(1, "after", 20, want)
			c.agree(1, want)
			n := c.nodes[3]
			n.stop()
			n.wipe()
			n.start()
			if c.agree(1, want); n.disk.machine(1).restores == 0 {
				t.Error("no snapshot was installed")
			}
		})
	}
}

func TestDistantNodeTakesACutAtTheFirstAttempt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newRegions(t, "abc", testRoundTrip, nil)
		if _, err := c.nodes[3].node.Cut(t.Context(), 20*time.Millisecond, time.Now); err != nil {
			t.Error(err)
		}
	})
}

func TestLeaderDoesNotWaitForADistantFollower(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newRegions(t, "aab", testRoundTrip, nil)
		pacer, start := c.nodes[1].node.Group(1).NewFollowerPacer(), time.Now()
		for range 64 {
			c.must(1, strings.Repeat("x", 32<<10))
			pacer.Wait(paceEvery)
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("the writes took %v", took)
		}
	})
}

func TestSilentRegionIsReplaced(t *testing.T) {
	for _, regions := range []string{"abc", "aabbc"} {
		inBubble(t, func(t *testing.T) {
			c := newRegions(t, regions, testRoundTrip, nil)
			lost := int32(strings.Count(regions, "a"))
			for node := range lost {
				c.isolate(node+1, true)
			}
			eventually(t, "a leader elsewhere", 5*time.Second, func() error {
				if c.nodes[3].node.Group(1).Leader().Node <= lost {
					return ErrNotLeader
				}
				return nil
			})
		})
	}
}

func TestDelayOfAFollower(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newRegions(t, "aab", testRoundTrip, nil)
		delay := func() time.Duration {
			followers := c.leader(1).node.Group(1).Status().Followers
			return followers[slices.IndexFunc(followers, func(f Follower) bool { return f.Node == 3 })].Delay
		}
		c.isolate(3, true)
		if pass(5 * time.Second); delay() != 0 {
			t.Errorf("a follower that has all entries is %v behind", delay())
		}
		c.must(1, "missed")
		if pass(5 * time.Second); delay() < 5*time.Second || delay() > 12*time.Second {
			t.Errorf("5 s after a write that it lacks, a follower is %v behind", delay())
		}
		if err := c.nodes[1].node.Group(1).TransferLeadership(t.Context()); err != nil || delay() != UnknownDelay {
			t.Errorf("the next leader says %v: %v", delay(), err)
		}
		c.isolate(3, false)
		if pass(5 * time.Second); delay() != 0 {
			t.Errorf("after its return, the follower is %v behind", delay())
		}
	})
}
