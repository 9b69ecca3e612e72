package replication

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/log"
)

// TestStoppedFollowerHasAppliedAll checks that a follower applies all acknowledged entries before it shuts down, even
// if it has not received the commit index yet. Without a leader, it does not wait.
func TestStoppedFollowerHasAppliedAll(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 3, nil)
		c.agree(1, want)
		leader := c.leader(1)
		follower := c.nodes[leader.number%3+1]
		want = fillUnapplied(c, leader, follower, want)
		follower.stop()
		if got := follower.disk.machine(1).list(); !slices.Equal(got, want) {
			t.Errorf("the stopped follower has applied %s, wanted %s", abbreviate(got), abbreviate(want))
		}
		leader.crash(rand.New(rand.NewPCG(1, 1)), 100)
		start := time.Now()
		c.stopAll() // only one is running
		if elapsed := time.Since(start); elapsed > 100*time.Millisecond {
			t.Errorf("the last node took %v to stop", elapsed)
		}
	})
}

// TestStopDuringElection checks that a follower waits for the next leader's commit index if one can be elected.
func TestStopDuringElection(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 3, nil)
		c.agree(1, want)
		leader := c.leader(1)
		follower := c.nodes[leader.number%3+1]
		want = fillUnapplied(c, leader, follower, want)
		leader.disconnected.Store(true) // Not crash, which returns only after the election.
		c.pipes.Crash(fmt.Sprintf("node%d", leader.number))
		synctest.Wait() // The follower has lost its connection, and nobody is a candidate yet.
		follower.stop()
		if got := follower.disk.machine(1).list(); !slices.Equal(got, want) {
			t.Errorf("the stopped follower has applied %s, wanted %s", abbreviate(got), abbreviate(want))
		}
	})
}

// fillUnapplied adds entries until the follower holds one that it does not know to be committed.
func fillUnapplied(c *testCluster, leader, follower *testNode, want []string) []string {
	t := c.t
	t.Helper()
	for tries := 0; len(follower.disk.machine(1).list()) == len(want); tries++ {
		if tries == 10 {
			t.Fatal("the follower always knows the commit index already")
		}
		want = c.fill(1, "last", 1, want)
		eventually(t, "the follower holds the last entry", time.Second, func() error {
			if held := follower.log.Shard(1).Last(); held < leader.log.Shard(1).Last() {
				return fmt.Errorf("entry %d is its last", held)
			}
			return nil
		})
	}
	return want
}

// TestStopOneByOne checks that each node, including the last one, has applied all acknowledged entries after
// its shutdown.
func TestStopOneByOne(t *testing.T) {
	for first := range int32(3) {
		inBubble(t, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.startAll()
			want := c.fill(1, "before", 3, nil)
			c.agree(1, want)
			want = c.fill(1, "last", 1, want)
			eventually(t, "all hold the last entry", time.Second, func() error {
				for _, n := range c.nodes {
					if held := n.log.Shard(1).Last(); held < c.leader(1).log.Shard(1).Last() {
						return fmt.Errorf("entry %d is the last of node %d", held, n.number)
					}
				}
				return nil
			})
			leader := c.leader(1).number
			for i := range int32(3) {
				n := c.nodes[(leader-1+first+i)%3+1]
				n.stop()
				if got := n.disk.machine(1).list(); !slices.Equal(got, want) {
					t.Errorf("node %d, the %d. to stop, has applied %s, wanted %s", n.number, i+1, abbreviate(got), abbreviate(want))
				}
			}
		})
	}
}

// TestStopWithDistantFollower checks that all followers learn the final commit index from the stopping leader. The
// successor's vote request takes a shorter way, and after it the distant follower would reject the old leader.
func TestStopWithDistantFollower(t *testing.T) {
	for range 20 { // The outcome depends on a race, which a leader that does not wait loses in one run of five.
		inBubble(t, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.pipes.SetLink("node1", "node3", network.Link{RoundTrip: 40 * time.Millisecond, BytesPerSecond: 1 << 30, BufferBytes: 1 << 20})
			c.pipes.SetLink("node2", "node3", network.Link{RoundTrip: 2 * time.Millisecond, BytesPerSecond: 1 << 30, BufferBytes: 1 << 20})
			c.startAll()
			want := c.fill(1, "before", 3, nil)
			c.agree(1, want)
			if leader := c.leader(1); leader.number != 1 {
				if err := leader.node.Group(1).TransferLeadershipTo(t.Context(), 1); err != nil {
					t.Fatal(err)
				}
			}
			pass(time.Second)
			distant := c.nodes[3]
			want = fillUnapplied(c, c.nodes[1], distant, want)
			c.nodes[1].stop()
			c.nodes[2].crash(rand.New(rand.NewPCG(1, 1)), 100)
			distant.stop()
			if got := distant.disk.machine(1).list(); !slices.Equal(got, want) {
				t.Errorf("the distant follower has applied %s, wanted %s", abbreviate(got), abbreviate(want))
			}
		})
	}
}

// TestStopWithSilentFollower checks that a follower that does not respond leaves enough time for the transfer.
func TestStopWithSilentFollower(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		c.agree(1, c.fill(1, "before", 3, nil))
		leader := c.leader(1)
		silent := c.nodes[leader.number%3+1]
		successor := c.nodes[silent.number%3+1]
		c.pipes.Block(fmt.Sprintf("node%d", leader.number), fmt.Sprintf("node%d", silent.number))
		defer c.pipes.UnblockAll()
		start := time.Now()
		leader.node.HandOverLeadership()
		if got, elapsed := c.leader(1), time.Since(start); got != successor || elapsed > shutdownTimeout/5 {
			t.Errorf("node %d leads after %v, wanted node %d", got.number, elapsed, successor.number)
		}
	})
}

// TestStopWithBacklog stops a leader whose state machine is far behind. Raft never answers what is still queued for it
// at its shutdown, so the queue must be emptied first.
func TestStopWithBacklog(t *testing.T) {
	for _, perBatch := range []time.Duration{drainTimeout / 2, 3 * drainTimeout} {
		inBubble(t, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.startAll()
			want := c.fill(1, "before", 3, nil)
			leader := c.leader(1)
			g, machine := leader.node.Group(1), leader.disk.machine(1)
			machine.slow.Store(int64(perBatch))
			var last *Proposal
			for i := range 20 {
				text, term := fmt.Sprint("queued-", i), g.Leader().Term
				var err error
				if last, err = g.Propose(entry(leader.pool, text, term), term); err != nil {
					t.Fatal(err)
				}
				want = append(want, text)
				pass(10 * time.Millisecond) // so that each is a batch
			}
			stopped := make(chan struct{})
			go func() {
				defer close(stopped)
				leader.stop()
			}()
			select {
			case <-stopped:
			case <-time.After(5 * drainTimeout):
				t.Fatalf("%v for each batch: the node does not stop", perBatch)
			}
			if _, err := last.Wait(); !errors.Is(err, ErrUnknownOutcome) {
				t.Errorf("the last proposal: %v", err)
			}
			machine.slow.Store(0)
			leader.start()
			c.agree(1, want)
		})
	}
}

// Raft does not wait for the goroutine that reads the oldest entry for its metrics, so that
// goroutine may read the log after the node has closed it. This is not a disk failure.
func TestRaftReadsAfterClose(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		defer c.stopAll()
		n := c.leader(1)
		store := n.node.Group(1).currentInstance().store
		n.stop()
		if err := store.GetLog(1, new(raft.Log)); !errors.Is(err, log.ErrClosed) {
			t.Errorf("read: %v, want %v", err, log.ErrClosed)
		}
		if err := n.fatalError(); err != nil {
			t.Errorf("the node failed: %v", err)
		}
	})
}
