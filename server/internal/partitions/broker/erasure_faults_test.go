package broker

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/crashdisk"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/events/erasure"
)

// withSecret runs a test on three nodes whose disks hold a secret event of ann and an event of bob.
func withSecret(t *testing.T, tune func(*testConfig), test func(t *testing.T, c *testCluster)) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, tune)
		c.create("es", 1, "eventstore.enable", "true")
		c.appendEvents("ann", "secret")
		c.appendEvents("bob", "other")
		c.wantOnDisks(secret, true)
		test(t, c)
	})
}

// awaitHeldUp waits until only one node keeps ann's erasure pending, for a reason.
func (c *testCluster) awaitHeldUp(n *testNode, reason string) {
	c.t.Helper()
	c.awaitErasureStatus("ann", time.Minute, func(s erasure.Status) bool {
		return slices.Equal(s.PendingNodes, []int32{n.id}) && strings.Contains(s.Detail, reason)
	})
}

func (c *testCluster) awaitGone(text string) {
	c.t.Helper()
	for _, n := range c.nodes {
		c.eventually(text+" gone", func() error { return errorUnless(filesWith(n.fs, n.dir, text) == nil) })
	}
}

func TestErasureWaitsForEveryNode(t *testing.T) {
	for _, lost := range []string{"nothing", "data", "data/index", "data/raft"} { // Without raft, it sets its log aside.
		t.Run(lost, func(t *testing.T) {
			withSecret(t, nil, func(t *testing.T, c *testCluster) {
				away := c.other(c.leader("es", 0))
				away.stop()
				c.erase("ann", 1)
				c.awaitHeldUp(away, "does not respond")
				if n := c.transferLeadership(c.leader("es", 0)); filesWith(n.fs, n.dir, secret) != nil {
					t.Error("a running node waits for the stopped one")
				}
				c.awaitHeldUp(away, "does not respond")
				if err := away.fs.RemoveAll(lost); err != nil {
					t.Fatal(err)
				}
				away.start()
				c.awaitErased("ann", secret)
				c.awaitReady()
				c.moveLeadership(away)
				c.wantValues("0=", "1=v-other")
			})
		})
	}
}

func TestErasureReachesAnOlderCopyOfANode(t *testing.T) {
	withSecret(t, nil, func(t *testing.T, c *testCluster) {
		n, older := c.other(c.leader("es", 0)), vfs.NewMem()
		n.stop()
		if _, err := vfs.Clone(n.fs, older, n.dir, n.dir); err != nil {
			t.Fatal(err)
		}
		n.start()
		c.erase("ann", 1)
		c.awaitErased("ann", secret)
		n.stop()
		n.fs = older
		n.start()
		c.awaitGone(secret)
	})
}

// An isolated leader stores attempts at other offsets, some with indexes that the log never
// reaches.
func TestErasureFindsUncommittedCopies(t *testing.T) {
	withSecret(t, small, func(t *testing.T, c *testCluster) {
		old := c.leader("es", 0)
		for id := range c.nodes {
			c.pipes.Block(fmt.Sprint("n", old.id), fmt.Sprint("n", id))
			c.pipes.Block(fmt.Sprint("n", id), fmt.Sprint("n", old.id))
		}
		for range 20 {
			last := old.log.Shard(1).Last()
			old.send(old.partition("es", 0), testBatch{key: []byte("ann"), values: []string{secret + strings.Repeat("x", 10<<10)}})
			c.within(time.Second, "an entry", func() error { return errorUnless(old.log.Shard(1).Last() > last) })
		}
		c.eventually("another leader", func() error { return errorUnless(c.leader("es", 0) != old) })
		c.pipes.UnblockAll()
		c.erase("ann", 1)
		c.awaitErased("ann", secret)
		c.rebuild()
		c.moveLeadership(old)
		c.wantValues("0=", "1=v-other")
	})
}

// copyOfRun reads a run of topic "es" as a relocation does.
func (n *testNode) copyOfRun(offset record.Offset) (*shard, *cleaner.Rewrite) {
	t, p := n.cluster.t, n.partition("es", 0)
	s, r := p.state.shard, new(cleaner.Rewrite)
	runs, err := n.index.Runs(p.ID(), offset, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Extend(&runs[0])
	r.Generation, _ = s.Generation()
	if r.Commands, _, err = s.ReadEventCommands(&runs[0]); err != nil {
		t.Fatal(err)
	}
	stored, release, err := s.ReadRun(&runs[0])
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	r.Batches = slices.Clone(stored)
	return s, r
}

func TestErasureAndRelocations(t *testing.T) {
	withSecret(t, small, func(t *testing.T, c *testCluster) {
		c.create("plain", 1)
		n := c.leader("es", 0)
		for range 2 {
			n.fill(n.partition("plain", 0), 200<<10)
			s, move := n.copyOfRun(0)
			if err := s.Rewrite(t.Context(), move); err != nil {
				t.Fatal(err)
			}
		}
		if files := filesWith(n.fs, n.dir, secret); len(files) != 3 {
			t.Fatalf("copies in %v", files)
		}
		s, late := n.copyOfRun(0)
		c.erase("ann", 1)
		c.awaitErased("ann", secret)
		if err := s.Rewrite(t.Context(), late); !errors.Is(err, errMoved) {
			t.Errorf("a relocation that read the run before the erasure: %v", err)
		}
		if _, _, err := s.readForFetch(&late.First, readExtents); !errors.Is(err, errMoved) {
			t.Errorf("a fetch that looked the run up before the erasure: %v", err)
		}
		c.wantOnDisks(secret, false)
		if stats := n.log.Stats(); stats.SegmentsPurged != 3 || stats.Damaged != 0 {
			t.Errorf("%d segments purged, %d damaged records", stats.SegmentsPurged, stats.Damaged)
		}
		c.rebuild()
		c.wantValues("0=", "1=v-other")
	})
}

func TestErasureOutlivesItsTopic(t *testing.T) {
	withSecret(t, nil, func(_ *testing.T, c *testCluster) {
		c.create("plain", 1)
		n := c.leader("es", 0)
		n.fill(n.partition("plain", 0), 1) // It keeps the segment.
		c.erase("bob", 1)
		c.awaitErased("bob", "v-other")
		c.appendEvents("eve", "third")
		c.erase("eve", 1) // This round finds nothing in the first segment.
		c.awaitErased("eve", "v-third")
		c.erase("ann", 1)
		n.delete("es")
		if err := n.shard(1).DropPartitions(c.t.Context(), n.View().IsDeleted); err != nil {
			c.t.Fatal(err)
		}
		c.awaitGone(secret)
		c.eventually("done", func() error { return errorUnless(n.ErasureStats() == erasure.Stats{Completed: 3, Redactions: 2}) })
	})
}

func TestErasureOnANearlyFullDisk(t *testing.T) {
	withSecret(t, small, func(_ *testing.T, c *testCluster) {
		c.create("plain", 1)
		leader := c.leader("es", 0)
		leader.fill(leader.partition("plain", 0), 200<<10)
		n := c.other(leader)
		free := func(bytes uint64) {
			n.fs.(*vfs.MemFS).TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: bytes, TotalBytes: 1 << 30, UsedBytes: 1<<30 - bytes})
		}
		c.erase("ann", 1)
		free(200 << 10)
		c.awaitHeldUp(n, "no space left")
		free(450 << 10) // Writes are rejected below 512 KiB.
		c.awaitErased("ann", secret)
	})
}

func TestErasureSurvivesPowerLoss(t *testing.T) {
	for step, crashed := 1, true; crashed; step += shortOr(19, 1) {
		withSecret(t, small, func(t *testing.T, c *testCluster) {
			n, disk := c.nodes[1], vfs.NewCrashableMem()
			n.stop()
			if _, err := vfs.Clone(n.fs, disk, n.dir, n.dir); err != nil {
				t.Fatal(err)
			}
			random := rand.New(rand.NewPCG(1, uint64(step)))
			disk = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: random})
			injector := &crashInjector{cluster: c, node: n, disk: disk, power: true, random: random, left: 1 << 30}
			n.fs = errorfs.Wrap(crashdisk.Disk{MemFS: disk}, errorfs.InjectorFunc(injector.step))
			n.start()
			c.awaitReady()
			c.moveLeadership(n)
			c.erase("ann", 1)
			injector.mu.Lock()
			injector.left = step
			injector.mu.Unlock()
			c.eventually("a crash or the end", func() error { return errorUnless(injector.crashedFS() != nil || n.ErasureStats().Completed > 0) })
			image := injector.crashedFS()
			if crashed = image != nil; !crashed {
				if files := filesWith(disk.CrashClone(vfs.CrashCloneCfg{}), n.dir, secret); files != nil {
					t.Errorf("a power loss after the erasure brings back %v", files)
				}
				injector.stop()
				return
			}
			injector.stop()
			c.pipes.UnblockAll()
			n.fs = image
			n.start()
			c.awaitErased("ann", secret)
			c.awaitReady()
			c.moveLeadership(n)
			c.wantValues("0=", "1=v-other")
		})
	}
}

func TestErasuresShareRewrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const streams = 1000
		c := newTestCluster(t, 3, nil)
		c.create("es", 1, "eventstore.enable", "true")
		for _, do := range []func(string){func(key string) { c.appendEvents(key, "secret") }, func(key string) { c.erase(key, 1) }} {
			var all sync.WaitGroup
			for i := range streams {
				all.Go(func() { do(fmt.Sprint(i)) })
			}
			all.Wait()
		}
		n := c.leader("es", 0)
		c.eventually("all done", func() error {
			return errorUnless(n.ErasureStats() == erasure.Stats{Completed: streams, Redactions: streams})
		})
		c.wantOnDisks(secret, false)
		if purged := n.log.Stats().SegmentsPurged; purged > 2 {
			t.Errorf("%d segments were rewritten", purged)
		}
	})
}

// The events of a converted topic share entries and segments with other topics and shards.
func TestErasureLeavesOtherRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(c *testConfig) {
			small(c)
			c.shards, c.segment = 3, int64(96+32*c.node)<<10
		})
		c.create("es", 1)
		c.create("plain", 3)
		c.create("compacted", 3, "cleanup.policy", "compact")
		c.create("tx", 1)
		producer := c.initTransactions("id")
		producer.write("tx", 0, "aborted")
		producer.end(false)
		producer.write("tx", 0, "committed")
		producer.end(true)
		producer = c.initTransactions("events")
		if r := producer.sendKeyed("es", 0, []byte("ann"), secret); r.Err != nil {
			t.Fatal(r.Err)
		}
		producer.end(true)
		c.mustHave("es", 0, secret)
		each := func(visit func(*testNode, *Partition)) {
			for i := range int32(6) {
				topic := []string{"plain", "compacted"}[i/3]
				n := c.leader(topic, i%3)
				visit(n, n.partition(topic, i%3))
			}
		}
		var want []string
		for i := range 10 {
			value := fmt.Sprint(i, strings.Repeat("x", 4<<10))
			n := c.leader("es", 0)
			results := []<-chan ProduceResult{n.send(n.partition("es", 0), testBatch{key: []byte("ann"), values: []string{secret}})}
			each(func(n *testNode, p *Partition) {
				results = append(results, n.send(p, testBatch{key: []byte{byte(i)}, values: []string{value}}))
			})
			for _, result := range results {
				if r := <-result; r.Err != nil {
					t.Fatal(r.Err)
				}
			}
			want = append(want, fmt.Sprint(i, "=", value))
		}
		c.convert()
		c.wantOnDisks(secret, true)
		c.erase("ann", 11)
		c.awaitErased("ann", secret)
		c.rebuild()
		c.mustHave("tx", 0, "committed")
		each(func(n *testNode, p *Partition) {
			if got := n.read(p, 0); !slices.Equal(got, want) {
				t.Errorf("partition %d has changed: %d records", p.ID(), len(got))
			}
		})
	})
}
