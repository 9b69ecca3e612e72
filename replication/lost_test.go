package replication

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

// newest returns the path of the last file or directory in dir with the given suffix, in alphabetical order.
func newest(t *testing.T, fs vfs.FS, dir, suffix string) string {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, suffix) })
	if len(names) == 0 {
		t.Fatalf("%s holds nothing that ends in %s", dir, suffix)
	}
	return fs.PathJoin(dir, slices.Max(names))
}

// copyFolder replaces a directory by the one of another disk.
func copyFolder(t *testing.T, from, to vfs.FS, dir string) {
	t.Helper()
	if err := to.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if ok, err := vfs.Clone(from, to, dir, dir); err != nil || !ok {
		t.Fatal(ok, err)
	}
}

// copyDisk returns a copy of a disk.
func copyDisk(fs *vfs.MemFS) *vfs.MemFS {
	return fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
}

// flipBit flips a bit of a file.
func flipBit(t *testing.T, fs vfs.FS, path string, at int64) {
	t.Helper()
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, at); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 8
	if _, err := f.WriteAt(b, at); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// isVoter returns an error if the node is not a voter of the shard according to its leader.
func (c *testCluster) isVoter(shard record.Shard, n *testNode) error {
	c.t.Helper()
	servers := c.leader(shard).node.Group(shard).currentInstance().raft.GetConfiguration().Configuration().Servers
	member, old := findMember(servers, n.node.self())
	if member == nil || member.Suffrage != raft.Voter || old != nil || len(servers) != len(c.nodes) {
		return fmt.Errorf("node %d is not among the voters %v", n.number, servers)
	}
	return nil
}

// TestLostState removes a part of a node's data directory, or replaces it by an older copy.
func TestLostState(t *testing.T) {
	for _, test := range []struct {
		name    string
		lose    func(t *testing.T, now, older *vfs.MemFS)
		rejoins bool
	}{
		{"log", func(t *testing.T, now, _ *vfs.MemFS) { remove(t, now, "data/log") }, true},
		{"raft", func(t *testing.T, now, _ *vfs.MemFS) { remove(t, now, "data/raft") }, true},
		{"older log", func(t *testing.T, now, older *vfs.MemFS) { copyFolder(t, older, now, "data/log") }, true},
		{"newest segments", func(t *testing.T, now, older *vfs.MemFS) {
			names, err := older.List("data/log")
			if err != nil {
				t.Fatal(err)
			}
			for last := newest(t, now, "data/log", ".segment"); !slices.Contains(names, now.PathBase(last)); last = newest(t, now, "data/log", ".segment") {
				remove(t, now, last)
			}
		}, true},
		{"snapshots", func(t *testing.T, now, _ *vfs.MemFS) { remove(t, now, "data/raft/shard-001/snapshots") }, true},
		{"older raft", func(t *testing.T, now, older *vfs.MemFS) { copyFolder(t, older, now, "data/raft") }, true}, // its snapshots end before the log begins
		{"older votes", func(t *testing.T, now, older *vfs.MemFS) {
			for _, file := range []string{"vote.a", "vote.b"} {
				if err := vfs.CopyAcrossFS(older, "data/raft/shard-001/"+file, now, "data/raft/shard-001/"+file); err != nil {
					t.Fatal(err)
				}
			}
		}, false},
		{"identity", func(t *testing.T, now, _ *vfs.MemFS) { remove(t, now, "data/identity") }, false},
		{"bit of a snapshot", func(t *testing.T, now, _ *vfs.MemFS) { // without the snapshot, the log begins too late
			flipBit(t, now, newest(t, now, "data/raft/shard-001/snapshots", snapshotSuffix), 18)
		}, false},
		{"nothing", func(*testing.T, *vfs.MemFS, *vfs.MemFS) {}, false},
	} {
		t.Run(strings.ReplaceAll(test.name, " ", "-"), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := newCluster(t, 3, func(config *Config) {
					smallWindow(config)
					config.DataShards = 2
				})
				c.segmentBytes = 64 << 10
				c.startAll()
				want := c.fill(1, "text", 60, nil)
				other := c.fill(2, "other", 5, nil)
				c.agree(1, want)
				n := c.nodes[2]
				n.stop()
				older := copyDisk(n.mem)
				n.start()
				for i := range 60 {
					text := fmt.Sprint(i, strings.Repeat("x", 3000))
					c.must(1, text)
					want = append(want, text)
				}
				if err := c.leader(1).node.Group(1).TransferLeadership(t.Context()); err != nil { // start a new term
					t.Fatal(err)
				}
				want = c.fill(1, "more", 2, want)
				c.agree(1, want)
				c.agree(2, other)
				before := n.node.Incarnation()
				n.stop()
				test.lose(t, n.mem, older)
				c.mayRejoin = test.rejoins
				n.start()
				if rejoined := n.node.Incarnation() != before; rejoined != test.rejoins {
					t.Errorf("another incarnation: %v, wanted %v", rejoined, test.rejoins)
				}
				want = c.fill(1, "after", 5, want)
				c.agree(1, want)
				c.agree(2, other)
				eventually(t, "the vote", time.Minute, func() error { return errors.Join(c.isVoter(0, n), c.isVoter(1, n), c.isVoter(2, n)) })
				eventually(t, "nothing set aside", time.Minute, func() error {
					if left, err := listBackups(n.mem, "data"); err != nil || len(left) > 0 {
						return fmt.Errorf("%v are left: %w", left, err)
					}
					return nil
				})
				n.stop()
				c.mayRejoin = false
				n.start()
				c.agree(1, want)
			})
		})
	}
}

// TestLogOfAnEarlierRun replaces the log by a copy from before the last start, after a run that was too short for
// raft/log-end to be updated. What the node has acknowledged meanwhile may exist on only one other node.
func TestLogOfAnEarlierRun(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 3, nil)
		c.agree(1, want)
		n := c.nodes[c.leader(1).number%3+1]
		n.stop()
		older := copyDisk(n.mem)
		n.start()
		want = c.fill(1, "after", 1, want)
		c.agree(1, want)
		n.crash(rand.New(rand.NewPCG(1, 1)), 0)
		copyFolder(t, older, n.mem, "data/log")
		if err := n.tryStart(); !errors.Is(err, ErrRejoin) {
			t.Fatalf("start: %v, want %v", err, ErrRejoin)
		}
		n.start()
		c.agree(1, want)
	})
}

// TestOlderVotesOfAnIdleShard restores old votes next to a Raft log that is completely compacted. The
// snapshot still shows in which terms the node may have voted.
func TestOlderVotesOfAnIdleShard(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, smallWindow)
		c.startAll()
		want := c.fill(1, "text", 20, nil)
		c.agree(1, want)
		n := c.nodes[2]
		n.stop()
		older := copyDisk(n.mem)
		n.start()
		for range 3 {
			if err := c.leader(1).node.Group(1).TransferLeadership(t.Context()); err != nil {
				t.Fatal(err)
			}
			want = c.fill(1, "later", 2, want)
		}
		c.agree(1, want)
		eventually(t, "an empty log", time.Minute, func() error {
			if err := n.node.Group(1).Compact(n.log.Active()); err != nil {
				return err
			}
			if last := n.log.Shard(1).Last(); last != 0 {
				return fmt.Errorf("the log has entries up to %d", last)
			}
			return nil
		})
		term := n.node.Group(1).newestSnapshot().Term
		c.stopAll()
		for _, file := range []string{"vote.a", "vote.b"} {
			if err := vfs.CopyAcrossFS(older, "data/raft/shard-001/"+file, n.mem, "data/raft/shard-001/"+file); err != nil {
				t.Fatal(err)
			}
		}
		n.start()
		if got := n.node.Group(1).currentInstance().raft.CurrentTerm(); got < term {
			t.Errorf("this node would vote again in term %d, its snapshot is of term %d", got+1, term)
		}
	})
}

func remove(t *testing.T, fs vfs.FS, path string) {
	t.Helper()
	if err := fs.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

// TestPowerCutWhileRejoining cuts the power of a node that has lost its log before each disk operation, from
// the start that detects the loss to the vote of the new incarnation. The result must always be the same.
func TestPowerCutWhileRejoining(t *testing.T) {
	disks, want := map[int32]*vfs.MemFS{}, []string(nil)
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, smallWindow)
		c.startAll()
		want = c.fill(1, "before", 20, nil)
		c.agree(1, want)
		c.stopAll()
		for number, n := range c.nodes {
			disks[number] = n.mem
		}
		remove(t, disks[2], "data/log")
	})
	const atMost = 1000
	for step := 1; step < atMost; step += stride() {
		finished := false
		inBubble(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(step), 7))
			c := newCluster(t, 3, smallWindow)
			c.mayRejoin = true
			g := newGrid(c, random)
			for number, n := range c.nodes {
				n.mem = copyDisk(disks[number])
			}
			c.nodes[1].start()
			c.nodes[3].start()
			c.leader(1)
			victim := c.nodes[2]
			if _, err := OpenIdentity(victim.mem, "data", 2); err != nil {
				t.Fatal(err)
			}
			g.armFor(2, step, step%3*50)
			err := victim.tryStart()
			select {
			case <-g.powerLost:
			case <-time.After(time.Second):
				if err != nil {
					t.Fatalf("step %d: %v", step, err)
				}
				finished = true
			}
			g.disarm()
			if !finished {
				g.cutPowerAndWipe(victim)
				victim.start()
			}
			want := c.fill(1, "after", 3, slices.Clone(want))
			c.agree(1, want)
			eventually(t, "the vote", time.Minute, func() error { return errors.Join(c.isVoter(0, victim), c.isVoter(1, victim)) })
			eventually(t, "nothing set aside", time.Minute, func() error {
				if left, err := listBackups(victim.mem, "data"); err != nil || len(left) > 0 {
					return fmt.Errorf("%v are left: %w", left, err)
				}
				return nil
			})
		})
		if t.Failed() {
			t.Fatalf("no power before operation %d", step)
		}
		if finished {
			t.Logf("%d steps", step-1)
			return
		}
	}
	t.Errorf("more than %d steps", atMost)
}

// TestOlderCopy replaces a follower's whole data directory by an older copy, and stops the leader before the
// follower has caught up. The third node lacks acknowledged entries, so it must not be elected.
func TestOlderCopy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		var slow atomic.Int32 // the node whose log is read slowly
		c.wrap = func(node int32, fs vfs.FS) vfs.FS {
			return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileReadAt && slow.Load() == node && strings.HasSuffix(op.Path, ".segment") {
					pass(10 * time.Second)
				}
				return nil
			}))
		}
		c.startAll()
		want := c.fill(1, "before", 5, nil)
		c.agree(1, want)
		leader := c.leader(1)
		follower, late := c.nodes[leader.number%3+1], c.nodes[(leader.number+1)%3+1]
		follower.stop()
		older := copyDisk(follower.mem)
		follower.start()
		c.agree(1, want)
		late.stop()
		want = c.large(1, "acknowledged by two", 30, want) // more than the leader has in memory
		c.agree(1, want)
		if c.leader(1) != leader {
			t.Fatal("another node leads")
		}
		c.pipes.Crash(fmt.Sprintf("node%d", follower.number)) // stop waiting requests, so that the leader continues
		follower.stop()
		follower.mem = older
		follower.disk.reset()
		slow.Store(leader.number)
		follower.start()
		pass(time.Second)
		c.isolate(leader.number, true)
		late.start()
		for range 60 {
			pass(time.Second)
			for _, n := range []*testNode{follower, late} {
				if n.node.Group(1).Leader().Local {
					t.Fatalf("node %d leads with %d of %d texts", n.number, len(n.disk.machine(1).list()), len(want))
				}
			}
		}
		slow.Store(0)
		c.isolate(leader.number, false)
		want = c.fill(1, "after", 3, want)
		c.agree(1, want)
	})
}

// TestVoteRefusedBelowAcknowledgedEntry requests votes from a node that has acknowledged entry 1000 of the
// leader of term 5.
func TestVoteRefusedBelowAcknowledgedEntry(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		s := c.leader(1).node.Group(1).currentInstance().store
		s.acknowledged.Store(&acknowledgedEntry{term: 5, index: 1000})
		for _, x := range []struct {
			last    record.Index
			term    record.Term
			refuses bool
		}{
			{999, 5, true}, {1000, 5, false}, {1001, 5, false}, // from the same leader
			{2000, 4, true}, {0, 0, true}, // from an earlier leader, which may have had other entries
			{10, 6, false}, // from a later leader, which had all committed entries
		} {
			if got := s.refusesVote(x.last, x.term); got != x.refuses {
				t.Errorf("a candidate whose log ends at entry %d of term %d: refused %t, wanted %t", x.last, x.term, got, x.refuses)
			}
		}
		s.acknowledged.Store(nil)
		if s.refusesVote(0, 0) {
			t.Error("a node that owes nothing refuses a vote by itself")
		}
	})
}

// TestOlderCopyVotes replaces a follower's whole data directory by an older copy, and stops the leader before
// the follower has caught up. The third node has all entries. The two nodes are a majority, and it must
// become the leader.
func TestOlderCopyVotes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		var slow atomic.Int32 // the node whose log is read slowly
		c.wrap = func(node int32, fs vfs.FS) vfs.FS {
			return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileReadAt && slow.Load() == node && strings.HasSuffix(op.Path, ".segment") {
					pass(10 * time.Second)
				}
				return nil
			}))
		}
		c.startAll()
		want := c.fill(1, "before", 5, nil)
		c.agree(1, want)
		leader := c.leader(1)
		follower, third := c.nodes[leader.number%3+1], c.nodes[(leader.number+1)%3+1]
		follower.stop()
		older := copyDisk(follower.mem)
		follower.start()
		want = c.large(1, "acknowledged by all", 30, want) // more than the leader has in memory
		c.agree(1, want)
		if c.leader(1) != leader {
			t.Fatal("another node leads")
		}
		c.pipes.Crash(fmt.Sprintf("node%d", follower.number))
		follower.stop()
		follower.mem = older
		follower.disk.reset()
		slow.Store(leader.number)
		follower.start()
		pass(time.Second)
		if !follower.node.Group(1).currentInstance().store.isMissingAcknowledged() {
			t.Fatal("the node has already caught up, or does not know what it has acknowledged")
		}
		c.isolate(leader.number, true)
		eventually(t, "the node that has everything leads", 20*time.Second, func() error {
			if !third.node.Group(1).Leader().Local {
				return fmt.Errorf("node %d, which has everything, does not lead", third.number)
			}
			return nil
		})
		slow.Store(0)
		c.isolate(leader.number, false)
		want = c.fill(1, "after", 3, want)
		c.agree(1, want)
	})
}
