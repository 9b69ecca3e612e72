package broker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

// flip changes a byte of the entry that holds a record, on the node's disk. at returns which one, counted from the entry's
// header.
func (n *testNode) flip(p *Partition, offset record.Offset, at func(headerBytes, payloadBytes int64) int64) {
	t := n.cluster.t
	t.Helper()
	runs, err := n.index.Runs(p.ID(), offset, 1, nil)
	if err != nil || len(runs) != 1 {
		t.Fatalf("node %d, offset %d: %d runs, %v", n.id, offset, len(runs), err)
	}
	info, err := n.log.Shard(1).Info(runs[0].Index)
	if err != nil {
		t.Fatal(err)
	}
	number, from := segment.SplitPosition(info.Position)
	n.flipByte(segment.Name(number), from+at(segment.HeaderBytes, int64(info.Bytes)))
}

// flipByte changes a bit of a file of the node's log.
func (n *testNode) flipByte(name string, at int64) {
	t := n.cluster.t
	t.Helper()
	f, err := n.fs.OpenReadWrite(n.dir+"/log/"+name, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, at); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 4
	if _, err := f.WriteAt(b, at); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

func inBatch(header, _ int64) int64 { return header + 100 }
func inTail(header, payload int64) int64 {
	return header + payload - 30
}
func inHeader(int64, int64) int64 { return 17 }

// smallTail keeps little of the log in memory, and all entries available.
func smallTail(c *testConfig) { c.tail = 64 << 10 }

// writeLarge produces records that do not fit into memory and returns what a consumer must read. Followers keep up, since
// what a leader reads back for them stays in its memory, where the damage of a test would not be noticed.
func (n *testNode) writeLarge(p *Partition, count int) []string {
	var want []string
	for i := range count {
		value := fmt.Sprintf("%d-%s", i, strings.Repeat("v", 4000))
		offset := n.mustProduce(p, testBatch{values: []string{value}})
		want = append(want, fmt.Sprintf("%d=%s", offset, value))
		n.cluster.caughtUp(n)
	}
	return want
}

// TestFlippedBitOnEachNode: whichever node leads, consumers get every record at once, and each node's disk is repaired
// afterwards.
func TestFlippedBitOnEachNode(t *testing.T) {
	for name, at := range map[string]func(int64, int64) int64{"batch": inBatch, "tail": inTail, "header": inHeader} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 3, smallTail)
				c.create("t", 1)
				n := c.leader("t", 0)
				want := n.writeLarge(n.partition("t", 0), 60)
				c.caughtUp(n)
				for id, node := range c.nodes {
					for _, offset := range []record.Offset{record.Offset(id), 9 + record.Offset(id)} {
						node.flip(node.partition("t", 0), offset, at)
					}
				}
				for id := range int32(3) {
					n := c.lead(id + 1)
					began := time.Now()
					if got := n.read(n.partition("t", 0), 0); !slices.Equal(got, want) {
						t.Errorf("node %d: %d records, want %d", n.id, len(got), len(want))
					}
					if elapsed := time.Since(began); elapsed > time.Second {
						t.Errorf("node %d: reading took %v", n.id, elapsed)
					}
					if _, err := n.ListOffsets(context.Background(), nil, n.partition("t", 0), TimestampMax); err != nil {
						t.Error(err)
					}
					n.readUntilRepaired(n.partition("t", 0))
				}
				for _, n := range c.nodes {
					n.stop()
				}
				for _, n := range c.nodes { // what each disk holds, without help of other nodes
					n.start()
				}
				c.awaitReady()
				for id := range int32(3) {
					n := c.lead(id + 1)
					if got := n.read(n.partition("t", 0), 0); !slices.Equal(got, want) {
						t.Errorf("node %d after a restart: %d records, want %d", n.id, len(got), len(want))
					}
					if stats := n.log.Stats(); stats.Damaged != 0 {
						t.Errorf("node %d: %d places are damaged on disk still", n.id, stats.Damaged)
					}
				}
			})
		})
	}
}

// readUntilRepaired reads a partition until no damage is left: a reader that finds another record being repaired leaves the
// repair to the next one.
func (n *testNode) readUntilRepaired(p *Partition) {
	n.cluster.eventually("readers repair the disk", func() error {
		n.read(p, 0)
		synctest.Wait()
		if left := n.log.Stats().Unrepaired; left != 0 {
			return fmt.Errorf("node %d: %d places are damaged", n.id, left)
		}
		return nil
	})
}

// lead makes a node of three the leader of shard 1 and returns it.
func (c *testCluster) lead(id int32) *testNode {
	c.t.Helper()
	for range 10 {
		n := c.leader("t", 0)
		if n.id == id {
			return n
		}
		other := c.nodes[6-id-n.id] // which would be preferred if both have the same
		other.stop()
		synctest.Wait()
		if err := n.replication.Group(1).TransferLeadership(context.Background()); err != nil {
			c.t.Log(err)
		}
		other.start()
		c.awaitReady()
	}
	c.t.Fatalf("node %d does not lead", id)
	return nil
}

// caughtUp waits until all nodes have applied what n has, and have it on disk: a follower applies what a majority has synced.
func (c *testCluster) caughtUp(n *testNode) {
	c.t.Helper()
	c.eventually("all have applied the same", func() error {
		for id, other := range c.nodes {
			if got, want := other.shard(1).machine.Applied(), n.shard(1).machine.Applied(); got < want {
				return fmt.Errorf("node %d is at entry %d of %d", id, got, want)
			}
			if got, want := other.log.Shard(1).Durable(), other.log.Shard(1).Last(); got < want {
				return fmt.Errorf("node %d has synced entry %d of %d", id, got, want)
			}
		}
		return nil
	})
}

// TestDamagedAtStart damages entries that a start replays, on every node in another place. All start, and serve everything.
func TestDamagedAtStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(c *testConfig) {
			smallTail(c)
			c.replication = func(r *replication.Config) { r.SnapshotEntries = 1 << 20 }
		})
		c.create("t", 1)
		n := c.leader("t", 0)
		want := n.writeLarge(n.partition("t", 0), 60)
		c.caughtUp(n)
		for id, node := range c.nodes {
			p := node.partition("t", 0)
			node.flip(p, record.Offset(id), inTail)
			node.flip(p, record.Offset(id)+10, inBatch)
			node.flip(p, record.Offset(id)+20, inHeader)
		}
		for _, n := range c.nodes {
			n.stop()
			if err := n.fs.RemoveAll(n.dir + "/index"); err != nil { // it is rebuilt from the entries
				t.Fatal(err)
			}
		}
		for _, n := range c.nodes {
			n.start()
		}
		c.awaitReady()
		for id := range int32(3) {
			n := c.lead(id + 1)
			if got := n.read(n.partition("t", 0), 0); !slices.Equal(got, want) {
				t.Errorf("node %d: %d records, want %d", n.id, len(got), len(want))
			}
		}
	})
}

// TestScrub: damage is repaired on every node before anybody reads it, also in the head of a segment.
func TestScrub(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(c *testConfig) {
			smallTail(c)
			c.segment, c.settings.ScrubBytesPerSecond = 256<<10, 1<<20
		})
		c.create("t", 1)
		n := c.leader("t", 0)
		for range 200 { // before the scrubber begins
			n.mustProduce(n.partition("t", 0), testBatch{values: []string{strings.Repeat("v", 4000)}})
		}
		c.caughtUp(n)
		for id, node := range c.nodes {
			p := node.partition("t", 0)
			node.flip(p, record.Offset(id), inTail)
			node.flip(p, record.Offset(id)+50, inBatch)
			node.flip(p, record.Offset(id)+100, inHeader)
			node.flipByte(segment.Name(2), 90)
		}
		time.Sleep(35 * time.Second)
		for id, node := range c.nodes {
			if stats := node.log.Stats(); stats.Damaged != 4 || stats.Repaired != 4 || stats.Unrepaired != 0 || stats.Checked < 800<<10 {
				t.Errorf("node %d: %d places were damaged, %d repaired, %d are left, of %d bytes", id, stats.Damaged, stats.Repaired, stats.Unrepaired, stats.Checked)
			}
		}
	})
}

// TestDamageWithoutCopies: damage whose good copies are on stopped nodes is an error, and is repaired when they are back.
func TestDamageWithoutCopies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, smallTail)
		c.create("t", 1)
		n := c.lead(1)
		p := n.partition("t", 0)
		want := n.writeLarge(p, 40)
		c.caughtUp(n)
		for _, n := range c.nodes {
			n.flip(n.partition("t", 0), 7, inBatch)
		}
		result := n.Fetch(context.Background(), &FetchRequest{MaxBytes: 1 << 20, Partitions: one(p, 7)})
		checkError(t, "all copies are damaged", result.Partitions[0].Err, apierr.ErrStorage)
		result.Release()
		if stats := n.log.Stats(); stats.Unrepaired != 1 {
			t.Errorf("%d places are known to be damaged", stats.Unrepaired)
		}
		c.nodes[3].flip(c.nodes[3].partition("t", 0), 7, inBatch) // undo the damage
		if got := n.read(p, 0); !slices.Equal(got, want) {
			t.Errorf("%d records, want %d", len(got), len(want))
		}
		synctest.Wait()
		if stats := n.log.Stats(); stats.Unrepaired != 0 {
			t.Errorf("%d places are damaged still", stats.Unrepaired)
		}
	})
}

// TestDamagedSegmentIsStillRemoved damages an entry of a deleted topic where the cleaner has to read it, and no other node
// has a copy any more. A single node keeps that segment; other nodes find out that nobody needs the entry. All other
// segments are removed. A node that cannot rebuild its index without the entry joins the cluster again.
func TestDamagedSegmentIsStillRemoved(t *testing.T) {
	for name, nodes := range map[string]int{"single": 1, "cluster": 3, "cluster, index lost": 3} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, nodes, func(c *testConfig) {
					small(c)
					c.settings.RetentionInterval = time.Minute
				})
				c.create("t", 1)
				n := c.leader("t", 0)
				n.fill(n.partition("t", 0), 200<<10)
				victim := c.nodes[n.id%int32(nodes)+1]
				c.caughtUp(n)
				end, err := victim.partition("t", 0).HighWatermark()
				if err != nil {
					t.Fatal(err)
				}
				runs, err := victim.index.Runs(victim.partition("t", 0).ID(), end-1, 1, nil)
				if err != nil {
					t.Fatal(err)
				}
				victim.stop() // in the middle of a segment, so that its sums have to be made from its entries
				victim.start()
				c.awaitReady()
				n = c.leader("t", 0)
				n.fill(n.partition("t", 0), 1<<20)
				c.caughtUp(n)
				before := len(victim.log.Segments())
				if nodes > 1 {
					victim.stop()
				}
				number, from := segment.SplitPosition(runs[0].Position)
				victim.flipByte(segment.Name(number), from+segment.HeaderBytes+int64(runs[0].Bytes)+10)
				c.anyNode().delete("t")
				time.Sleep(2 * time.Minute)
				if strings.HasSuffix(name, "lost") {
					if err := victim.fs.RemoveAll(victim.dir + "/index"); err != nil {
						t.Fatal(err)
					}
				}
				if nodes > 1 {
					victim.start()
					c.awaitReady()
				}
				c.within(10*time.Minute, "removal", func() error {
					if got := len(victim.log.Segments()); got > before/2 {
						return fmt.Errorf("%d of %d segments are left", got, before)
					}
					return nil
				})
			})
		})
	}
}

// joinRuns replaces the first runs of a partition of events with one copy, as the cleaner does.
func (n *testNode) joinRuns(p *Partition, count int) {
	t, s := n.cluster.t, p.state.shard
	t.Helper()
	var joined cleaner.Rewrite
	joined.Generation, _ = s.Generation()
	err := cleaner.EachRun(n.index, p.ID(), 0, math.MaxInt64, func(run *index.Run) (bool, error) {
		batches, release, err := s.ReadRun(run)
		if err != nil {
			return false, err
		}
		defer release()
		commands, _, err := s.ReadEventCommands(run)
		joined.Extend(run)
		joined.Batches, joined.Commands = append(joined.Batches, batches...), append(joined.Commands, commands...)
		return joined.Count < count, err
	})
	if err := errors.Join(err, s.Rewrite(t.Context(), &joined)); err != nil {
		t.Fatal(err)
	}
}

func TestDamageInAJoinedRunHidesOnlyItsBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, smallTail)
		c.create("es", 1, "eventstore.enable", "true")
		c.create("plain", 1)
		for _, key := range []string{"ann", "bob", "eve"} {
			c.appendEvents(key, key)
		}
		n := c.leader("es", 0)
		p := n.partition("es", 0)
		size, _ := p.Size(t.Context())
		n.joinRuns(p, 3)
		if got, err := p.Size(t.Context()); err != nil || got != size {
			t.Errorf("%d bytes became %d: %v", size, got, err)
		}
		n.fill(n.partition("plain", 0), 256<<10)
		n.flip(p, 1, func(header, _ int64) int64 { return header + size/2 })

		for offset, want := range []int64{1, 0, 1} {
			result := n.Fetch(t.Context(), &FetchRequest{MaxBytes: 1 << 20, Partitions: one(p, record.Offset(offset))})
			if got := result.Partitions[0]; got.Records != want || errors.Is(got.Err, apierr.ErrStorage) != (want == 0) {
				t.Errorf("offset %d: %d records, want %d: %v", offset, got.Records, want, got.Err)
			}
			result.Release()
		}
		if got := slices.Concat(n.history("ann"), n.history("eve")); !slices.Equal(got, []string{"v-ann", "v-eve"}) {
			t.Errorf("the intact streams have %q", got)
		}
	})
}

func TestJoinedRunWithAnotherBatchDamagedOnEachNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, smallTail)
		c.create("t", 1)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		want := n.writeLarge(p, 3)
		size, _ := p.Size(t.Context())
		n.joinRuns(p, 3)
		want = append(want, n.writeLarge(p, 40)...)
		for id, node := range c.nodes {
			node.flip(node.partition("t", 0), 0, func(header, _ int64) int64 { return header + int64(id)*size/3 - 100 })
		}
		if got := n.read(p, 0); !slices.Equal(got, want) {
			t.Errorf("%d records, want %d", len(got), len(want))
		}
		n.readUntilRepaired(p)
	})
}
