package replication

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

func smallWindow(config *Config) { config.SnapshotEntries, config.TrailingEntries = 10, 2 }

// textBytes is the size of the texts that large proposes.
const textBytes = 100_000

// large proposes texts that are fetched in several batches.
func (c *testCluster) large(shard record.Shard, name string, count int, want []string) []string {
	c.t.Helper()
	for i := range count {
		text := fmt.Sprintf("%s-%d-%s", name, i, strings.Repeat("x", textBytes))
		c.must(shard, text)
		want = append(want, text)
	}
	return want
}

func TestFarBehindFollower(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, smallWindow)
		c.startAll()
		want := c.fill(1, "before", 25, nil)
		c.agree(1, want)
		n := c.nodes[2]
		n.crash(rand.New(rand.NewPCG(1, 1)), 0)
		want = c.large(1, "meanwhile", 60, want)
		first := c.leader(1).node.Group(1).Status().First
		if first < 60 {
			t.Fatalf("the leader's window still begins at %d", first)
		}
		n.start()
		c.agree(1, want)
		if m := n.disk.machine(1); m.restores == 0 {
			t.Error("the follower did not install a snapshot")
		}
		want = c.fill(1, "after", 25, want)
		c.agree(1, want)

		// The fetched entries survive a crash and can be sent to other nodes.
		n.crash(rand.New(rand.NewPCG(1, 1)), 0)
		n.start()
		c.agree(1, want)
		c.sameLogs(1)
	})
}

// TestCorruptionWhileInstalling lets the state machine detect damaged data during the installation of a
// snapshot. The node must end, and Raft must not start with an incomplete state.
func TestCorruptionWhileInstalling(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, smallWindow)
		c.startAll()
		want := c.fill(1, "before", 25, nil)
		c.agree(1, want)
		n := c.nodes[2]
		n.crash(rand.New(rand.NewPCG(1, 1)), 0)
		want = c.large(1, "meanwhile", 20, want)
		n.start()
		n.disk.machine(1).damage(fmt.Errorf("what is between is missing: %w", record.ErrCorrupt))
		eventually(t, "Fatal is called", time.Minute, func() error {
			if n.fatalError() == nil {
				return errors.New("it goes on")
			}
			return nil
		})
		if in := n.node.Group(1).currentInstance(); in != nil {
			t.Error("raft runs on a machine that was not restored")
		}
		n.disk.machine(1).damage(nil)
		n.crash(rand.New(rand.NewPCG(1, 1)), 0)
		n.start()
		c.agree(1, want)
	})
}

// sameLogs compares the retained entries of all nodes, including payloads.
func (c *testCluster) sameLogs(shard record.Shard) {
	c.t.Helper()
	retained := func(n *testNode) (list []string) {
		through := c.leader(shard).node.Group(shard).Status().Commit
		for from := record.Index(1); from <= through; {
			entries, err := n.node.Group(shard).serveEntries(c.t.Context(), n.node.self(), from, through, 1<<20)
			if errors.Is(err, ErrNotReady) { // the node has not applied the entries yet
				return nil
			}
			if err != nil {
				c.t.Fatalf("read the log of node %d at %d: %v", n.number, from, err)
			}
			if len(entries) == 0 {
				break
			}
			for _, e := range entries {
				list = append(list, fmt.Sprintf("%d %d %v %08x", e.Index, e.Term, e.Kind, record.Castagnoli(0, e.Payload)))
				from = record.Index(e.Index) + 1
				if e.Frame != nil {
					e.Frame.Release()
				}
			}
		}
		return list
	}
	eventually(c.t, "equal logs", 10*time.Second, func() error {
		var first []string
		for i := range int32(len(c.nodes)) {
			list := retained(c.nodes[i+1])
			if i == 0 {
				first = list
			}
			if len(list) != len(first) {
				return fmt.Errorf("node %d retains %d entries, node 1 %d", i+1, len(list), len(first))
			}
			for j := range list {
				if list[j] != first[j] {
					return fmt.Errorf("entry %d: node %d has %s, node 1 %s", j, i+1, list[j], first[j])
				}
			}
		}
		return nil
	})
}

func TestWipedNodeFetchesLongLog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, smallWindow)
		c.startAll()
		want := c.large(1, "text", 100, nil)
		c.agree(1, want)
		n := c.nodes[3]
		n.crash(rand.New(rand.NewPCG(1, 1)), 0)
		n.wipe()
		n.start()
		c.agree(1, want)
		c.onlyVoters(1)
		c.sameLogs(1)
		if m := n.disk.machine(1); m.visited < 80 {
			t.Errorf("restored from %d entries", m.visited)
		}
	})
}

// TestFetchGoesOnAfterRemovedEntries removes entries by retention that are in a follower's fetch cursor. The
// transfer must continue with the entries after them.
func TestFetchGoesOnAfterRemovedEntries(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.agree(1, c.fill(1, "text", 5, nil))
		n := c.nodes[1]
		g := n.node.Group(1)
		through := g.Status().Commit
		removed := log.EntryInfo{Index: 2, Term: 1, Bytes: 10, Position: 99 << 30}
		g.fetchCursors[7] = &fetchCursor{infos: []log.EntryInfo{removed}, through: through}
		entries, err := g.serveEntries(t.Context(), transport.Peer{Node: 7}, 2, through, 1<<20)
		if err != nil || len(entries) == 0 || entries[len(entries)-1].Index != uint64(through) {
			t.Errorf("%d entries up to %d, %v", len(entries), through, err)
		}
		transport.ReleaseAll(entries)
	})
}

func TestInterruptedTransferResumes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, smallWindow)
		c.startAll()
		want := c.large(1, "text", 120, nil) // 12 MB
		c.agree(1, want)
		n := c.nodes[c.leader(1).number%3+1] // a follower
		random := rand.New(rand.NewPCG(1, 1))
		n.crash(random, 0)
		n.wipe()
		c.pipes.SetLatency(60 * time.Millisecond) // so that the transfer takes several seconds
		written, saved := int64(0), uint64(0)
		// Each crash follows a checkpoint, so it loses only the batches that have arrived since.
		for range 2 {
			n.start()
			before := saved
			eventually(t, "a checkpoint", 10*time.Second, func() error {
				if saved = n.checkpoint(1); saved <= before {
					return errors.New("no progress")
				}
				return nil
			})
			written += n.log.Stats().BytesWritten
			n.crash(random, 50)
		}
		n.start()
		c.agree(1, want)
		c.onlyVoters(1)
		last, missing := n.log.Stats().BytesWritten, int64(n.node.Group(1).Status().Last)-int64(saved)
		if last > missing*textBytes+1<<20 {
			t.Errorf("%d bytes were written for the %d entries after the last checkpoint", last, missing)
		}
		if written += last; written > 20<<20 {
			t.Errorf("%d bytes were written for 12 MB: the transfer began again and again", written)
		}
		if n.disk.machine(1).restores == 0 {
			t.Error("no snapshot was installed")
		}
		c.sameLogs(1)
	})
}

// TestLostTransfer removes the log directory of a new node while it fetches entries. The node must fetch them
// again.
func TestLostTransfer(t *testing.T) {
	for _, test := range []struct {
		name string
		lose func(*testNode, *vfs.MemFS)
	}{
		{"log", func(n *testNode, _ *vfs.MemFS) {
			if err := n.mem.RemoveAll("data/log"); err != nil {
				t.Fatal(err)
			}
		}},
		{"older log", func(n *testNode, older *vfs.MemFS) { copyFolder(t, older, n.mem, "data/log") }},
	} {
		t.Run(test.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := newCluster(t, 3, smallWindow)
				c.mayRejoin = true
				c.startAll()
				want := c.large(1, "text", 120, nil)
				c.agree(1, want)
				c.large(0, "metadata", 120, nil) // otherwise, this shard's log would reveal the loss
				n := c.nodes[c.leader(1).number%3+1]
				random := rand.New(rand.NewPCG(1, 1))
				n.crash(random, 0)
				n.wipe()
				c.pipes.SetLatency(60 * time.Millisecond)
				n.start()
				var older *vfs.MemFS
				eventually(t, "a part of the entries", 10*time.Second, func() error {
					if older == nil && n.log.Stats().DurableEnd > 0 {
						older = n.mem.CrashClone(vfs.CrashCloneCfg{})
					}
					g := n.node.Group(1)
					if in := g.currentInstance(); in != nil {
						if b, err := in.store.stable.backfillState(); err != nil || b.through > 0 {
							return err
						}
					}
					return errors.New("none")
				})
				n.crash(random, 0)
				test.lose(n, older)
				c.pipes.SetLatency(0)
				n.start()
				c.agree(1, want)
				c.onlyVoters(1)
				c.sameLogs(1)
			})
		})
	}
}

func TestLeaderCrashDuringTransfer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, smallWindow)
		c.startAll()
		want := c.large(1, "text", 100, nil)
		c.agree(1, want)
		follower := c.nodes[c.leader(1).number%3+1]
		random := rand.New(rand.NewPCG(1, 1))
		follower.crash(random, 0) // keeps its disk: a voter with an old log
		want = c.large(1, "more", 60, want)
		c.pipes.SetLatency(20 * time.Millisecond)
		follower.start()
		pass(400 * time.Millisecond)
		old := c.leader(1)
		old.crash(random, 0)
		pass(3 * time.Second)
		old.start()
		want = c.fill(1, "after", 5, want)
		c.agree(1, want)
		c.sameLogs(1)
	})
}

// TestDivergedSuffix installs a snapshot on a follower whose log continues beyond it with conflicting
// entries. Raft's own installation would be repeated forever.
func TestDivergedSuffix(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, smallWindow)
		c.startAll()
		want := c.fill(1, "before", 5, nil)
		c.agree(1, want)
		old := c.leader(1)
		c.isolate(old.number, true)
		g := old.node.Group(1)
		term := g.Leader().Term
		var lost []*Proposal
		for i := range 100 {
			p, err := g.Propose(entry(old.pool, fmt.Sprint("lost-", i), term), term)
			if err != nil {
				t.Fatalf("propose: %v", err)
			}
			lost = append(lost, p)
		}
		for _, p := range lost {
			if _, err := p.Wait(); !errors.Is(err, ErrUnknownOutcome) {
				t.Errorf("outcome of an isolated proposal: %v", err)
			}
		}
		last := old.node.Group(1).Status().Last
		want = c.fill(1, "meanwhile", 40, want) // with snapshots that end before the isolated node's last entry
		if err := c.leader(1).node.Group(1).Snapshot(); err != nil {
			t.Fatal(err)
		}
		if s := c.leader(1).node.Group(1).Status(); s.Snapshot >= last || s.First < 20 {
			t.Fatalf("snapshot at %d, window from %d, the isolated log ends at %d", s.Snapshot, s.First, last)
		}
		restores := old.disk.machine(1).restores
		c.isolate(old.number, false)
		c.agree(1, want)
		if got := old.disk.machine(1).restores - restores; got < 1 || got > 2 {
			t.Errorf("%d snapshots were installed", got)
		}
		want = c.fill(1, "after", 15, want)
		c.agree(1, want)
		old.crash(rand.New(rand.NewPCG(1, 1)), 0)
		old.start()
		c.agree(1, want)
		c.sameLogs(1)
	})
}

// TestDivergedSuffixWithCrashes is like TestDivergedSuffix, with crashes during the installation.
func TestDivergedSuffixWithCrashes(t *testing.T) {
	for seed := range uint64(5) {
		inBubble(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(9, seed))
			c := newCluster(t, 3, smallWindow)
			c.startAll()
			want := c.fill(1, "before", 5, nil)
			old := c.leader(1)
			c.isolate(old.number, true)
			g := old.node.Group(1)
			term := g.Leader().Term
			var lost []*Proposal
			for i := range 30 + random.IntN(60) {
				p, err := g.Propose(entry(old.pool, fmt.Sprint("lost-", i), term), term)
				if err != nil {
					t.Fatalf("propose: %v", err)
				}
				lost = append(lost, p)
			}
			for _, p := range lost {
				_, _ = p.Wait() // the outcome is unknown
			}
			want = c.fill(1, "meanwhile", 40, want)
			c.pipes.SetLatency(5 * time.Millisecond)
			c.isolate(old.number, false)
			for range 3 {
				pass(time.Duration(random.IntN(120)) * time.Millisecond)
				old.crash(random, random.IntN(101))
				old.start()
			}
			c.agree(1, want)
			c.sameLogs(1)
		})
	}
}

// TestFramesAreReleased checks that all frames are released.
func TestFramesAreReleased(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, smallWindow)
		c.startAll()
		want := c.large(1, "text", 50, nil)
		n := c.nodes[c.leader(1).number%3+1]
		n.crash(rand.New(rand.NewPCG(1, 1)), 0)
		n.wipe()
		n.start()
		c.agree(1, c.large(1, "more", 20, want))
		c.stopAll()
		for _, n := range c.nodes {
			if held := n.pool.Bytes(); held > 4<<20 {
				t.Errorf("node %d still holds %d bytes of frames", n.number, held)
			}
		}
	})
}

// TestCatchUpUnderLoad wipes a node while there is constant load. Snapshots are taken faster than the node
// can install them.
func TestCatchUpUnderLoad(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, smallWindow)
		c.startAll()
		want := c.large(1, "before", 60, nil)
		leader := c.leader(1)
		n := c.nodes[leader.number%3+1]
		n.crash(rand.New(rand.NewPCG(1, 1)), 0)
		n.wipe()
		c.pipes.SetLatency(20 * time.Millisecond)
		stop, stopped := make(chan struct{}), make(chan struct{})
		go func() { // ends when stop is closed
			defer close(stopped)
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				text := fmt.Sprint("meanwhile-", i)
				if err := leader.propose(1, text); err != nil {
					t.Errorf("propose: %v", err)
					return
				}
				want = append(want, text)
			}
		}()
		began := time.Now()
		n.start()
		eventually(t, "the node has caught up", 30*time.Second, func() error {
			if lag := len(leader.disk.machine(1).list()) - len(n.disk.machine(1).list()); lag > 20 {
				return fmt.Errorf("%d texts behind", lag)
			}
			return nil
		})
		t.Logf("caught up after %v with %d restores", time.Since(began), n.disk.machine(1).restores)
		if n.disk.machine(1).restores > 2 {
			t.Errorf("%d restores", n.disk.machine(1).restores)
		}
		pass(time.Second)
		close(stop)
		<-stopped
		c.agree(1, want)
		c.onlyVoters(1)
		c.sameLogs(1)
		if s := leader.node.Group(1).Status(); uint64(s.Last-s.First) > 200 {
			t.Errorf("the leader still keeps %d entries at hand", s.Last-s.First)
		}
	})
}

// nearlyFullFS reports that only the reserve is left, and accepts all writes.
type nearlyFullFS struct{ vfs.FS }

func (nearlyFullFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 40, AvailBytes: 2 << 20}, nil
}

// TestLogLostAfterSnapshot cuts the power right after a snapshot, before the end of the log is recorded at its
// interval, and takes away entries that the snapshot needs. The state machine may be flushed and not notice.
func TestLogLostAfterSnapshot(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	installs := func(c *testCluster, n *testNode) []string {
		want := c.large(1, "text", 30, nil)
		n.start()
		return want
	}
	joins := func(c *testCluster, n *testNode) []string {
		n.wipe()
		want := c.large(1, "text", 30, nil)
		c.large(0, "metadata", 30, nil)
		n.start()
		return want
	}
	takes := func(c *testCluster, n *testNode) (want []string) {
		n.start()
		for i := range 15 { // one by one, so that the node needs no snapshot of the leader
			want = c.fill(1, fmt.Sprint("text", i), 1, want)
			c.agree(1, want)
		}
		return want
	}
	takesInReserve := func(c *testCluster, n *testNode) []string {
		c.wrap = func(_ int32, fs vfs.FS) vfs.FS { return nearlyFullFS{fs} }
		defer func() { c.wrap = nil }()
		return takes(c, n)
	}
	older := func(n *testNode, older *vfs.MemFS) { copyFolder(n.t, older, n.mem, "data/log") }
	none := func(n *testNode, _ *vfs.MemFS) { remove(n.t, n.mem, "data/log") }
	for _, test := range []struct {
		name     string
		snapshot func(*testCluster, *testNode) []string
		lose     func(*testNode, *vfs.MemFS)
	}{
		{"installed, older log", installs, older},
		{"installed by a new node, no log", joins, none},
		{"own, older log", takes, older},
		{"own on a nearly full disk, older log", takesInReserve, older},
	} {
		t.Run(test.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := newCluster(t, 3, smallWindow)
				c.startAll()
				n := c.nodes[c.leader(1).number%3+1]
				eventually(t, "an empty Raft log", time.Second, func() error {
					if err := n.node.Group(1).Compact(n.log.Active()); err != nil {
						return err
					}
					if n.node.Group(1).SnapshotIndex() == 0 || n.log.Shard(1).Last() != 0 {
						return errors.New("it has entries")
					}
					return nil
				})
				n.stop()
				before := copyDisk(n.mem)
				want := test.snapshot(c, n)
				eventually(t, "a snapshot", logEndInterval/2, func() error {
					if at := n.node.Group(1).Status().Snapshot; at < 10 {
						return fmt.Errorf("the newest is at entry %d", at)
					}
					return nil
				})
				n.crash(random, 0)
				test.lose(n, before)
				if err := n.tryStart(); !errors.Is(err, ErrRejoin) {
					t.Fatalf("start: %v, want %v", err, ErrRejoin)
				}
				n.start()
				c.agree(1, want)
				c.onlyVoters(1)
				c.sameLogs(1)
			})
		})
	}
}

// A snapshot may be offered after the node has stopped starting goroutines, and before its groups are closed.
func TestSnapshotOfferedDuringShutdown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		n := c.leader(1).node
		setClosed := func(closed bool) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.closed = closed
		}
		installer := newSnapshotInstaller(n.Group(1))
		setClosed(true)
		_, _, err := installer.handleInstall(transport.Peer{Node: 2}, &installRequest{shard: 1, term: 9, index: 100, indexTerm: 9})
		setClosed(false)
		if !errors.Is(err, ErrClosed) {
			t.Errorf("the offer was answered with %v", err)
		}
		closed := make(chan struct{})
		go func() {
			installer.close()
			close(closed)
		}()
		if pause(time.Minute, closed) {
			t.Error("the shutdown waits for an installation that never started")
		}
	})
}

// checkpoint returns the last entry that an unfinished installation has recorded as fetched.
func (n *testNode) checkpoint(shard record.Shard) uint64 {
	in := n.node.Group(shard).currentInstance()
	if in == nil {
		return 0
	}
	b, err := in.store.stable.backfillState()
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	return b.through
}
