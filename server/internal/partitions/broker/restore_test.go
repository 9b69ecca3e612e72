package broker

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// A crashDuringRestore is a node whose index is rebuilt from a snapshot and the log. Meanwhile it flushes the index, as
// the snapshot of any other shard does, and keeps a copy of the directory, as a kill at that moment would leave it.
type crashDuringRestore struct {
	victim atomic.Pointer[testNode]
	mu     sync.Mutex // guards after and image; only TryLock, so that nobody waits
	after  int        // entries of the log are read before that
	early  bool       // like a release that stored the applied index first
	image  vfs.FS
}

// wrap watches the log of a node: entries are read while runs are rebuilt.
func (r *crashDuringRestore) wrap(fs vfs.FS) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		victim := r.victim.Load()
		if victim == nil || victim.fs != fs || op.Kind != errorfs.OpFileReadAt || !strings.HasSuffix(op.Path, ".segment") {
			return nil
		}
		db := victim.opened.Load()
		if db == nil || !r.mu.TryLock() {
			return nil
		}
		defer r.mu.Unlock()
		if r.image != nil {
			return nil
		}
		if _, ok, _ := db.Get(1, []byte{kinds.RowLastStamp}); !ok { // the state is not imported yet
			return nil
		}
		if r.after--; r.after >= 0 {
			return nil
		}
		if err := db.Flush(); err != nil {
			return nil
		}
		image := vfs.NewMem()
		if ok, err := vfs.Clone(fs, image, "data/index", "data/index"); err != nil || !ok {
			panic(fmt.Sprint(ok, err))
		}
		r.image = image
		return nil
	}))
}

// run has the index of a node rebuilt, kills the node meanwhile and starts it again.
func (r *crashDuringRestore) run(c *testCluster, victim *testNode) {
	c.t.Helper()
	for _, n := range c.nodes { // the shard is idle, and its newest snapshot covers all
		if err := n.replication.Group(1).Snapshot(); err != nil {
			c.t.Fatal(err)
		}
	}
	applied := victim.shard(1).machine.Applied()
	victim.stop()
	if err := victim.fs.RemoveAll("data/index"); err != nil {
		c.t.Fatal(err)
	}
	victim.index = nil
	victim.opened.Store(nil)
	r.victim.Store(victim)
	victim.start()
	r.victim.Store(nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.image == nil {
		c.t.Fatal("the index was not rebuilt")
	}
	victim.stop() // log and votes are as after a kill
	victim.replaceIndex(r.image)
	if r.early {
		victim.claimApplied(applied)
	}
	victim.start()
	c.awaitReady()
	victim.checkStateUnchanged()
}

// checkStateUnchanged fails if the node took its directory for a damaged one and joined the cluster as a new member.
func (n *testNode) checkStateUnchanged() {
	n.cluster.t.Helper()
	names, err := n.fs.List("data")
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	for _, name := range names {
		if strings.Contains(name, "former-") {
			n.cluster.t.Errorf("node %d has set its data aside: %v", n.id, names)
			return
		}
	}
}

// claimApplied changes the directory of a stopped node to what a release left that stored the applied index of a restore first.
func (n *testNode) claimApplied(applied record.Index) {
	t := n.cluster.t
	t.Helper()
	db, err := index.Open(index.Config{FS: n.fs, Dir: "data/index"})
	if err != nil {
		t.Fatal(err)
	}
	b := db.NewBatch()
	b.SetApplied(1, applied)
	if err := errors.Join(b.Commit(), db.Close()); err != nil {
		t.Fatal(err)
	}
	stable, err := log.OpenStableStore(n.fs, "data/raft/shard-001/vote")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(stable.SetUint64([]byte("Started"), 1), stable.Close()); err != nil {
		t.Fatal(err)
	}
}

// replaceIndex gives a stopped node the index of another disk.
func (n *testNode) replaceIndex(from vfs.FS) {
	n.cluster.t.Helper()
	if err := n.fs.RemoveAll("data/index"); err != nil {
		n.cluster.t.Fatal(err)
	}
	if ok, err := vfs.Clone(from, n.fs, "data/index", "data/index"); err != nil || !ok {
		n.cluster.t.Fatal(ok, err)
	}
}

// TestKilledWhileRestoring kills a node while its index is rebuilt, early and late: the next start does not use the
// incomplete index.
func TestKilledWhileRestoring(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		for _, after := range []int{0, 40, 200, -1} {
			t.Run(fmt.Sprintf("%d nodes, after %d reads", nodes, after), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					k := &crashDuringRestore{after: max(after, 0), early: after < 0}
					c := newTestCluster(t, nodes, func(c *testConfig) {
						small(c)
						c.disk = k.wrap
					})
					c.create("t", 1)
					c.create("es", 1, "eventstore.enable", "true")
					n := c.leader("t", 0)
					n.fill(n.partition("t", 0), 1<<20)
					for i := range 20 {
						if _, err := n.append("k", ExpectAny, fmt.Sprint(i)); err != nil {
							t.Fatal(err)
						}
					}
					time.Sleep(2 * time.Second)
					want, events := n.read(n.partition("t", 0), 0), n.history("k")
					victim := c.nodes[n.id%int32(nodes)+1]
					k.run(c, victim)
					c.mustLead("t", victim)
					if got := victim.read(victim.partition("t", 0), 0); !slices.Equal(got, want) {
						t.Errorf("%d records of %d are left", len(got), len(want))
					}
					if got := victim.history("k"); fmt.Sprint(got) != fmt.Sprint(events) {
						t.Errorf("the stream holds %v, held %v", got, events)
					}
					if at := victim.mustProduce(victim.partition("t", 0), testBatch{values: []string{"new"}}); int(at) != len(want) {
						t.Errorf("a new record has offset %d, wanted %d", at, len(want))
					}
					time.Sleep(2 * time.Second) // the others apply it, or fail
				})
			})
		}
	}
}

// mustLead makes a node the leader of shard 1. A leader chooses its successor among the connected nodes, so the others are
// stopped meanwhile.
func (c *testCluster) mustLead(topic string, n *testNode) {
	c.t.Helper()
	leader := c.leader(topic, 0)
	if leader == n {
		return
	}
	for _, other := range c.nodes {
		if other != leader && other != n {
			other.stop()
			defer other.start()
		}
	}
	if next := c.transferLeadership(c.leader(topic, 0)); next != n {
		c.t.Fatalf("node %d becomes the leader, not %d", next.id, n.id)
	}
}

// TestRestoreMissesRecords: a snapshot that knows of records which no entry holds is an error, not a shorter partition.
func TestRestoreMissesRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, small)
		c.create("t", 1)
		c.create("deleted", 1)
		n := c.leader("t", 0)
		for _, topic := range []string{"t", "deleted"} {
			n.fill(n.partition(topic, 0), 80<<10) // 20 records
		}
		for topic, before := range map[string]record.Offset{"t": 5, "deleted": 20} {
			if _, err := n.DeleteRecords(t.Context(), n.partition(topic, 0), before); err != nil {
				t.Fatal(err)
			}
		}
		s := n.shard(1)
		entries := n.entriesBefore(t, s, s.machine.Applied()+1)
		write, release, err := s.machine.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		var state bytes.Buffer
		if err := write(&state); err != nil {
			t.Fatal(err)
		}
		release()
		for _, test := range []struct {
			left int
			want error
		}{{0, record.ErrCorrupt}, {len(entries) / 4, record.ErrCorrupt}, {len(entries), nil}} {
			err := s.machine.Restore(bytes.NewReader(state.Bytes()), s.machine.Applied(), func(visit func(replication.Committed) error) error {
				for _, e := range entries[:test.left] {
					if err := visit(e); err != nil {
						return err
					}
				}
				return nil
			})
			if !errors.Is(err, test.want) {
				t.Errorf("%d entries of %d are left: %v, wanted %v", test.left, len(entries), err, test.want)
			}
		}
	})
}

// TestNothingIsRemovedWhileRestoring: a node that installs a snapshot holds entries that its state does not know yet.
// While the state is replaced, the rows about segments are another node's and the applied index is the old one: neither
// tells which segments are dead.
func TestNothingIsRemovedWhileRestoring(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, small)
		c.create("t", 1)
		n := c.leader("t", 0)
		n.fill(n.partition("t", 0), 1<<20)
		n.cleaner.Close() // the test cleans instead
		m := n.shard(1).machine
		at := m.Applied()
		entries := n.entriesBefore(t, m.shard, at+1)
		middle := entries[len(entries)/2]
		number := log.SegmentOf(middle.Position)
		if err := m.updateIndex(func(b *index.Batch) { // as the state of a leader that was restarted in its segment of that number
			b.PutSegment(1, number, nil)
			b.Put(1, layout.SegmentKey(number), layout.AppendSegmentRow(nil, middle.Index))
			b.Put(1, []byte{'y'}, make([]byte, 2<<20)) // large enough that the import is written in between
			b.Put(1, []byte{'z'}, make([]byte, 64<<10))
		}); err != nil {
			t.Fatal(err)
		}
		write, release, err := m.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		var state bytes.Buffer
		if err := write(&state); err != nil {
			t.Fatal(err)
		}
		release()
		if err := m.updateIndex(func(b *index.Batch) { b.Delete(1, layout.SegmentKey(number)) }); err != nil {
			t.Fatal(err)
		}
		m.applied.Store(1) // this node was far behind
		looked := 0
		err = m.Restore(readerFunc(func(b []byte) (int, error) {
			looked++
			if dead, err := n.newCleaner().CheckDead(number); dead || err != nil {
				t.Fatalf("read %d: segment %d is dead: %v, %v", looked, number, dead, err)
			}
			return state.Read(b)
		}), at, func(visit func(replication.Committed) error) error {
			for _, e := range entries {
				if err := visit(e); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil || looked == 0 {
			t.Fatal(looked, err)
		}
		if dead, err := n.newCleaner().CheckDead(number); dead || err != nil {
			t.Errorf("afterwards segment %d is dead: %v, %v", number, dead, err)
		}
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }
