package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

// fill proposes count texts and returns want with these texts appended.
func (c *testCluster) fill(shard record.Shard, name string, count int, want []string) []string {
	c.t.Helper()
	for i := range count {
		text := fmt.Sprintf("%s-%d", name, i)
		c.must(shard, text)
		want = append(want, text)
	}
	return want
}

func TestElectProposeApply(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		start := time.Now()
		c.startAll()
		c.leader(1)
		if elapsed := time.Since(start); elapsed > 500*time.Millisecond {
			t.Errorf("first leader after %v", elapsed)
		}
		want := c.fill(1, "text", 100, nil)
		c.agree(1, want)
		if err := c.leader(1).propose(1, "refuse"); !errors.Is(err, errRefused) {
			t.Errorf("result of the state machine: %v", err)
		}
		id, formed := c.nodes[2].node.Cluster()
		if other, _ := c.nodes[3].node.Cluster(); !formed || id != other {
			t.Errorf("clusters %s and %s", id, other)
		}
		leader := c.leader(1).node.Group(1)
		if err := leader.Barrier(t.Context()); err != nil {
			t.Errorf("barrier: %v", err)
		}
		if err := leader.VerifyLeader(t.Context()); err != nil {
			t.Errorf("verify leader: %v", err)
		}
		eventually(t, "followers without lag", 5*time.Second, func() error {
			s := leader.Status()
			if len(s.Followers) != 2 || s.Followers[0].Lag+s.Followers[1].Lag != 0 || s.Role != RoleLeader {
				return fmt.Errorf("status %+v", s)
			}
			return nil
		})
	})
}

// TestLargestEntry checks that entries that do not fit into a segment are rejected before Raft accepts them,
// and that the node continues.
func TestLargestEntry(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		n := c.leader(1)
		largest := n.log.MaxEntryBytes()
		fits := largest - len(entry(n.pool, "", 1).Bytes())
		for _, test := range []struct {
			bytes int
			want  error
		}{{fits + 1, record.ErrTooLarge}, {int(c.segmentBytes), record.ErrTooLarge}, {fits, nil}, {1, nil}} {
			if err := n.propose(1, strings.Repeat("x", test.bytes)); !errors.Is(err, test.want) {
				t.Errorf("a text of %d bytes, largest entry %d: %v", test.bytes, largest, err)
			}
		}
	})
}

func TestSingleNode(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.peers = nil
		n := c.nodes[1]
		began := time.Now()
		n.start()
		c.leader(1)
		if elapsed := time.Since(began); elapsed > 50*time.Millisecond {
			t.Errorf("first leader after %v", elapsed)
		}
		want := c.fill(1, "first", 20, nil)
		for i := range 5 {
			n.crash(rand.New(rand.NewPCG(1, uint64(i))), 50)
			n.start()
			began = time.Now()
			c.leader(1)
			if elapsed := time.Since(began); elapsed > 50*time.Millisecond {
				t.Errorf("leader %v after restart %d", elapsed, i)
			}
			want = c.fill(1, fmt.Sprint("life-", i), 5, want)
			c.agree(1, want)
		}
	})
}

func TestIsolatedLeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 10, nil)
		old := c.leader(1)
		host := fmt.Sprintf("node%d", old.number)
		c.isolate(old.number, true)

		// The outcome of a proposal to the isolated leader is unknown, and it is not committed.
		g := old.node.Group(1)
		term := g.Leader().Term
		p, err := g.Propose(entry(old.pool, "lost", term), term)
		if err != nil {
			t.Fatalf("propose on %s: %v", host, err)
		}
		if _, err := p.Wait(); !errors.Is(err, ErrUnknownOutcome) {
			t.Errorf("proposal of an isolated leader: %v", err)
		}
		eventually(t, "the isolated leader steps down", 2*time.Second, func() error {
			if l := g.Leader(); l.Local || l.Node == old.number {
				return fmt.Errorf("%+v", l)
			}
			return nil
		})
		if _, err := g.Propose(entry(old.pool, "refused", term), term); !errors.Is(err, ErrNotLeader) {
			t.Errorf("proposal after that: %v", err)
		}
		start := time.Now()
		want = c.fill(1, "meanwhile", 10, want)
		if elapsed := time.Since(start); elapsed > 2*time.Second {
			t.Errorf("ten proposals took %v", elapsed)
		}
		c.isolate(old.number, false)
		want = c.fill(1, "after", 10, want)
		c.agree(1, want)
	})
}

// isolate blocks or unblocks all connections of a node.
func (c *testCluster) isolate(node int32, cut bool) {
	for other := range c.nodes {
		if other == node {
			continue
		}
		a, b := fmt.Sprintf("node%d", node), fmt.Sprintf("node%d", other)
		if cut {
			c.pipes.Block(a, b)
			c.pipes.Block(b, a)
		} else {
			c.pipes.Unblock(a, b)
			c.pipes.Unblock(b, a)
		}
	}
}

func TestFailoverTime(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 10, nil)
		random := rand.New(rand.NewPCG(1, 2))
		for i := range 6 {
			old := c.leader(1)
			old.crash(random, 50)
			began := time.Now()
			want = c.fill(1, fmt.Sprint("life-", i), 5, want)
			if elapsed := time.Since(began); elapsed > 300*time.Millisecond {
				t.Errorf("gap of %v after the crash of node %d", elapsed, old.number)
			}
			old.start()
			c.agree(1, want)
		}
	})
}

func TestCrashOfEachAndAll(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(config *Config) { config.SnapshotEntries, config.TrailingEntries = 20, 5 })
		c.startAll()
		random := rand.New(rand.NewPCG(3, 4))
		want := c.fill(1, "before", 10, nil)
		for round := range 4 {
			for number := range int32(3) {
				n := c.nodes[number+1]
				n.crash(random, 50)
				want = c.fill(1, fmt.Sprintf("round-%d-%d", round, number), 7, want)
				n.start()
				c.agree(1, want)
			}
			for _, n := range c.nodes { // all at the same time
				n.crash(random, 30)
			}
			c.startAll()
			want = c.fill(1, fmt.Sprintf("round-%d-all", round), 5, want)
			c.agree(1, want)
		}
	})
}

func TestWipedNodeRejoins(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 50, nil)
		c.agree(1, want)
		for _, number := range []int32{3, 1, 2} {
			n := c.nodes[number]
			n.crash(rand.New(rand.NewPCG(1, 1)), 0)
			n.wipe()
			want = c.fill(1, fmt.Sprint("without-", number), 5, want)
			n.start()
			c.agree(1, want)
			c.onlyVoters(record.Metadata)
			c.onlyVoters(1)
		}
		want = c.fill(1, "after", 5, want)
		c.agree(1, want)
	})
}

// onlyVoters waits until the members are exactly the current incarnations of all nodes, and all of them are
// voters.
func (c *testCluster) onlyVoters(shard record.Shard) {
	c.t.Helper()
	eventually(c.t, "every node votes", 30*time.Second, func() error {
		c.leader(shard)
		var want []string
		for _, n := range c.nodes {
			want = append(want, fmt.Sprint(n.node.self().ServerID(), "Voter"))
		}
		slices.Sort(want)
		for _, n := range c.nodes { // A configuration that only the leader has would be lost with it.
			var have []string
			if in := n.node.Group(shard).currentInstance(); in != nil {
				for _, s := range in.raft.GetConfiguration().Configuration().Servers {
					have = append(have, fmt.Sprint(s.ID, s.Suffrage))
				}
			}
			if slices.Sort(have); !slices.Equal(have, want) {
				return fmt.Errorf("node %d has %v, wanted %v", n.number, have, want)
			}
		}
		return nil
	})
}

// A client that has waited for readiness must not be told that the only node is not the leader.
func TestLeaderIsReadyAfterItsTakeover(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.prepare = func(n *testNode) { n.disk.machine(1).takeover.Store(int64(time.Second)) }
		n := c.nodes[1]
		n.start()
		for group := n.node.Group(1); group.Leader().Node < 0 || group.Ready() != nil; {
			pass(time.Millisecond)
		}
		if n.disk.machine(1).leading() == 0 {
			t.Error("the shard is ready before its state machine leads")
		}
	})
}

func TestNodesStartAtDifferentTimes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(config *Config) { config.DataShards = 2 })
		c.nodes[2].start()
		pass(7 * time.Second)
		c.nodes[1].start()
		pass(5 * time.Second)
		if _, formed := c.nodes[1].node.Cluster(); formed {
			t.Error("two of three nodes formed a cluster")
		}
		if err := c.nodes[1].node.Group(1).Ready(); !errors.Is(err, ErrNotReady) {
			t.Errorf("ready before there is a cluster: %v", err)
		}
		c.nodes[3].start()
		began := time.Now()
		for shard := range record.Shard(3) {
			c.leader(shard)
		}
		if elapsed := time.Since(began); elapsed > 2*time.Second {
			t.Errorf("leaders after %v", elapsed)
		}
		if n := c.nodes[3].node.Shards(); n != 2 {
			t.Errorf("%d data shards", n)
		}
		leaders := map[int32]bool{c.leader(1).number: true, c.leader(2).number: true}
		if len(leaders) != 2 {
			t.Errorf("one node leads both data shards")
		}
		c.agree(2, c.fill(2, "text", 10, nil))
	})
}

func TestCrashDuringBootstrap(t *testing.T) {
	for seed := range uint64(8) {
		inBubble(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(5, seed))
			c := newCluster(t, 3, nil)
			c.startAll()
			for range 4 {
				pass(time.Duration(random.IntN(30)) * time.Millisecond)
				n := c.nodes[int32(random.IntN(3))+1]
				n.crash(random, random.IntN(101))
				n.start()
			}
			c.agree(1, c.fill(1, "text", 3, nil))
		})
	}
}

func TestOtherClusterIsRejected(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "ours", 5, nil)
		c.nodes[3].stop()

		// Node 3 runs with the data directory of a node from another cluster.
		other := newCluster(t, 3, nil)
		other.startAll()
		other.fill(1, "theirs", 5, nil)
		for _, n := range other.nodes {
			n.stop()
		}
		stranger := c.nodes[3]
		mem := stranger.mem
		stranger.mem = other.nodes[3].mem
		stranger.disk.reset()
		stranger.start()
		want = c.fill(1, "more", 20, want)
		pass(10 * time.Second)
		for _, p := range c.nodes[1].node.Peers() {
			if p.Node == 3 && (p.Connected || !strings.Contains(p.Err, "cluster")) {
				t.Errorf("node of another cluster: %+v", p)
			}
		}
		if got := stranger.disk.machine(1).list(); slices.Contains(got, "ours-0") {
			t.Errorf("node of another cluster has %s", abbreviate(got))
		}
		stranger.stop()
		stranger.mem = mem
		stranger.disk.reset()
		stranger.start()
		c.agree(1, want)
	})
}

func TestCalls(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		c.leader(0)
		for _, to := range []int32{1, 2} {
			if response, err := c.nodes[1].node.Call(t.Context(), to, 1, []byte("hello")); err != nil || string(response) != "hello from 1" {
				t.Errorf("call of node %d: %q, %v", to, response, err)
			}
			if _, err := c.nodes[1].node.Call(t.Context(), to, 1, nil); err == nil || !strings.Contains(err.Error(), errRefused.Error()) {
				t.Errorf("error of node %d: %v", to, err)
			}
		}
		if _, err := c.nodes[1].node.Call(t.Context(), 2, 17, nil); err == nil || !strings.Contains(err.Error(), "nobody answers") {
			t.Errorf("call of an unknown kind: %v", err)
		}
		c.nodes[2].stop()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := c.nodes[1].node.Call(ctx, 2, 17, nil); !errors.Is(err, ErrUnreachable) {
			t.Errorf("call of a node that is down: %v", err)
		}
	})
}

func TestShutdownOfLeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 10, nil)
		for i := range 4 {
			old := c.leader(1)
			began := time.Now()
			old.stop()
			want = c.fill(1, fmt.Sprint("without-", i), 2, want)
			if elapsed := time.Since(began); elapsed > 200*time.Millisecond {
				t.Errorf("gap of %v after node %d was stopped in order", elapsed, old.number)
			}
			old.start()
			c.agree(1, want)
		}
	})
}

// TestAppendAfterRestarts checks that an idle leader sends the next entry without delay after both followers
// were restarted.
func TestAppendAfterRestarts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 3, nil)
		leader := c.leader(1)
		for _, n := range c.nodes {
			if n != leader {
				n.stop()
				n.start()
			}
		}
		pass(20 * time.Millisecond) // for reconnecting
		began := time.Now()
		want = c.fill(1, "after", 1, want)
		if elapsed := time.Since(began); elapsed > 50*time.Millisecond {
			t.Errorf("an append took %v", elapsed)
		}
		c.agree(1, want)
	})
}

// TestEndlessLeadershipTransfer checks that the Raft instance is replaced if it rejects all proposals because of a
// leadership transfer that never ends.
func TestEndlessLeadershipTransfer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 5, nil)
		g := c.leader(1).node.Group(1)
		in := g.currentInstance()
		in.watchTransfer(raft.ErrLeadershipTransferInProgress)
		in.watchTransfer(nil) // the transfer has ended
		pass(2 * time.Second)
		in.watchTransfer(raft.ErrLeadershipTransferInProgress)
		pass(time.Second)
		in.watchTransfer(raft.ErrLeadershipTransferInProgress)
		if g.currentInstance() != in {
			t.Fatal("raft was replaced too early")
		}
		pass(2 * time.Second)
		in.watchTransfer(raft.ErrLeadershipTransferInProgress)
		eventually(t, "another raft", 5*time.Second, func() error {
			if now := g.currentInstance(); now == nil || now == in {
				return errors.New("still the same")
			}
			return nil
		})
		c.agree(1, c.fill(1, "after", 5, want))
	})
}

// TestInvalidProposals checks the errors of Propose.
func TestInvalidProposals(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.peers = nil
		c.startAll()
		n := c.leader(1)
		g := n.node.Group(1)
		term := g.Leader().Term
		f := n.pool.Get(100)
		clear(f.Bytes())
		if _, err := g.Propose(f, term); !errors.Is(err, record.ErrCorrupt) {
			t.Errorf("no entry: %v", err)
		}
		if _, err := g.Propose(entry(n.pool, "x", term+1), term+1); !errors.Is(err, ErrNotLeader) {
			t.Errorf("another term: %v", err)
		}
		p, err := g.Propose(entry(n.pool, "x", term-1), term)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := p.Wait(); !errors.Is(err, ErrNotLeader) || !errors.Is(err, ErrSkipped) {
			t.Errorf("stamped in another term: %v", err)
		}
		if _, err := n.node.Group(9).Propose(entry(n.pool, "x", 1), 1); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a shard that is not there: %v", err)
		}
	})
}

// TestReadyRequiresCommitIndex checks that a restarted node is not ready before it knows how many entries it
// lacks. Rolling restarts rely on this.
func TestReadyRequiresCommitIndex(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		c.agree(1, c.fill(1, "before", 10, nil))
		restarted := c.nodes[c.leader(1).number%3+1]
		restarted.crash(rand.New(rand.NewPCG(1, 1)), 100)
		c.fill(1, "after", 50, nil)
		committed := c.leader(1).node.Group(1).Status().Commit
		pass(time.Minute) // until no request from before, with an older commit index, waits for the connection
		restarted.start()
		group := restarted.node.Group(1)
		for began := time.Now(); group.Ready() != nil; pass(time.Millisecond) {
			if time.Since(began) > 5*time.Second {
				t.Fatal(group.Ready())
			}
		}
		if status := group.Status(); status.LeaderCommit < committed {
			t.Errorf("ready with commit index %d instead of %d", status.LeaderCommit, committed)
		}
	})
}
