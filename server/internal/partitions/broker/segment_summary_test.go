package broker

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// filledShard returns a single node with a megabyte in topic t. Its cleaner is stopped, so that the test can ask it.
func filledShard(t *testing.T) (*testNode, *shard) {
	c := newTestCluster(t, 1, small)
	c.create("t", 1)
	n := c.leader("t", 0)
	n.cleaner.Close()
	n.fill(n.partition("t", 0), 1<<20)
	synctest.Wait()
	s := n.partition("t", 0).state.shard
	if err := s.group.Snapshot(); err != nil { // now, so that no entry of the test triggers a snapshot
		t.Fatal(err)
	}
	return n, s
}

// rewind empties the shard's state and returns the entries that were applied.
func (n *testNode) rewind(s *shard) []replication.Committed {
	var entries []replication.Committed
	err := n.log.Shard(s.id).Scan(0, s.machine.Applied(), func(e log.EntryInfo, tail []byte) error {
		if e.Kind == 0 {
			entries = append(entries, replication.Committed{Index: e.Index, Term: e.Term, Position: e.Position, Bytes: e.Bytes, Tail: bytes.Clone(tail)})
		}
		return nil
	})
	err = errors.Join(err, s.machine.updateIndex(func(b *index.Batch) { b.DropShard(s.id) }))
	for _, p := range n.partitions.inShard(s) {
		p.invalidate()
	}
	if err = errors.Join(err, s.machine.load()); err != nil {
		n.cluster.t.Fatal(err)
	}
	return entries
}

func (n *testNode) wantLive(segment int64) {
	n.cluster.t.Helper()
	if dead, err := n.cleaner.CheckDead(segment); dead || err != nil {
		n.cluster.t.Errorf("segment %d is dead: %t, %v", segment, dead, err)
	}
}

// The state machine has left a segment, but has not committed the entries at its end to the index yet.
func TestSegmentInUncommittedBatchStays(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, s := filledShard(t)
		entries, m := n.rewind(s), s.machine
		first := slices.IndexFunc(entries, func(e replication.Committed) bool { return int(e.Bytes) > len(e.Tail) })
		m.Apply(entries[:first]) // no records so far
		m.beginBatch()
		for i := first; i < len(entries); i++ {
			if err := m.applyEntry(&entries[i]); err != nil {
				t.Fatal(err)
			}
			m.pendingApplied = entries[i].Index
		}
		n.wantLive(log.SegmentOf(entries[first].Position))
		m.commitBatch()
	})
}

// No run points to what a node has fetched for a snapshot. That does not mean that those records have been rewritten.
func TestBackfillOfRewrittenPartitionStays(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, s := filledShard(t)
		p := n.partition("t", 0).state
		p.mu.Lock()
		p.row.Rewritten = true
		p.mu.Unlock()
		if err := s.group.Snapshot(); err != nil {
			t.Fatal(err)
		}
		backfilled := n.log.Active() + 1
		n.backfillCopies(s, 1_000_000)
		n.wantLive(backfilled)
	})
}

// An abandoned installation leaves copies of entries that Raft delivered too. The index points to those of Raft.
func TestSegmentWithBackfilledCopiesStays(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, s := filledShard(t)
		entries, m := n.rewind(s), s.machine
		half := len(entries) / 2
		m.Apply(entries[:half])
		if err := m.load(); err != nil { // as after a restart, the sums of this segment have to be made from the log
			t.Fatal(err)
		}
		m.Apply(entries[half:])
		n.backfillCopies(s, 0)
		n.wantLive(log.SegmentOf(entries[half-1].Position))
	})
}

// With backfilled copies, the order of the entries is not that of their segments.
func TestSumsOfSegmentThatIsEnteredTwice(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, s := filledShard(t)
		const segment = 3
		want, err := s.scanSegment(segment)
		if err != nil {
			t.Fatal(err)
		}
		entries := n.rewind(s)
		first := slices.IndexFunc(entries, func(e replication.Committed) bool { return log.SegmentOf(e.Position) == segment })
		entries[first+1].Position = entries[len(entries)-1].Position
		for i := range entries {
			s.machine.Apply(entries[i : i+1])
		}
		n.wantLive(segment)
		if got, err := n.config.Index.Segment(segment); err != nil || !slices.Equal(got[s.id], want) {
			t.Errorf("sums %v, want %v: %v", got[s.id], want, err)
		}
	})
}

// A restore between the check of a segment and its removal could point the index to backfilled copies in it.
func TestNoRestoreDuringRemoval(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var watched atomic.Pointer[shard]
		var removals atomic.Int64
		watch := errorfs.InjectorFunc(func(op errorfs.Op) error {
			if s := watched.Load(); s != nil && op.Kind == errorfs.OpRemove && strings.HasSuffix(op.Path, ".segment") {
				removals.Add(1)
				if unlock, ok := s.TryLockState(); ok {
					unlock()
					t.Errorf("the state can be replaced while %s is removed", op.Path)
				}
			}
			return nil
		})
		c := newTestCluster(t, 1, func(c *testConfig) {
			small(c)
			c.disk = func(fs vfs.FS) vfs.FS { return errorfs.Wrap(fs, watch) }
		})
		c.create("t", 1)
		n := c.leader("t", 0)
		n.fill(n.partition("t", 0), 1<<20)
		watched.Store(n.partition("t", 0).state.shard)
		n.delete("t")
		time.Sleep(time.Minute)
		if watched.Store(nil); removals.Load() == 0 {
			t.Error("no segment was removed")
		}
	})
}

// The cleaner turns a segment's row into sums while entries are applied. At no time may the segment count as new.
func TestSegmentIsNotNewWhileItIsSummarized(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, s := filledShard(t)
		m := s.machine
		sums := []index.SegmentPartition{{Partition: 1, NextOffset: 1, Bytes: 1}}
		for number := int64(1000); number < 1500; number++ {
			if err := m.updateIndex(func(b *index.Batch) { b.Put(s.id, layout.SegmentKey(number), layout.AppendSegmentRow(nil, 1)) }); err != nil {
				t.Fatal(err)
			}
			done := make(chan error, 1)
			go func() {
				done <- m.updateIndex(func(b *index.Batch) {
					b.PutSegment(s.id, number, sums)
					b.Delete(s.id, layout.SegmentKey(number))
				})
			}()
			isNew := false
			for i := 0; i < 100 && len(done) == 0 && !isNew; i++ {
				isNew = m.isNewSegment(number)
			}
			if err := <-done; err != nil || isNew {
				t.Fatalf("segment %d counts as new: %t, %v", number, isNew, err)
			}
		}
	})
}
