package broker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// addUpRuns returns the size of a partition without what is known of it.
func addUpRuns(t *testing.T, n *testNode, p *Partition) (bytes int64) {
	t.Helper()
	start, end := bounds(t, p)
	for start < end {
		runs, err := n.config.Index.Runs(p.ID(), start, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		if len(runs) == 0 {
			break
		}
		bytes, start = bytes+int64(runs[0].Bytes), runs[0].Last+1
	}
	return bytes
}

// TestPartitionSize: a partition's size follows what is written, compacted and deleted, on each node.
func TestPartitionSize(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, compacts)
		c.create("t", 1, append([]string{"retention.ms", "-1"}, compactedTopic...)...)
		sizes := func(when string) (size int64) {
			t.Helper()
			synctest.Wait()
			for id, n := range c.nodes {
				p := n.partition("t", 0)
				var err error
				if size, err = p.Size(t.Context()); err != nil {
					t.Fatal(err)
				}
				if want := addUpRuns(t, n, p); size != want {
					t.Errorf("%s: node %d has %d bytes, wanted %d", when, id, size, want)
				}
			}
			return size
		}
		if size := sizes("empty"); size != 0 {
			t.Errorf("an empty partition has %d bytes", size)
		}
		m := newKeyValueModel(7)
		var largest int64
		for range 60 {
			n := c.leader("t", 0)
			m.write(t, n, n.partition("t", 0))
			largest = max(largest, sizes("written"))
		}
		c.compacted("t")
		compacted := sizes("compacted")
		if compacted == 0 || compacted >= largest {
			t.Errorf("%d bytes after compaction, %d before", compacted, largest)
		}
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		if err := p.state.shard.proposeAndWait(t.Context(), layout.AppendLogStart(nil, p.ID(), record.Offset(m.count))); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // until the followers have heard of it
		if size := sizes("deleted"); size != 0 {
			t.Errorf("%d bytes after everything was deleted", size)
		}
	})
}

func TestSizesFollowSlicesWithoutCounting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTieredCluster(t, t.TempDir(), sameTier)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for _, uncounted := range []int{0, 3, 50} {
			c.write(40, time.Now().UnixMilli())
			if got, err := p.Sizes(t.Context()); got.Local == 0 || got.Local+got.Cold != addUpRuns(t, n, p) {
				t.Errorf("before the upload: got %+v (%v), want %d in all", got, err, addUpRuns(t, n, p))
			}
			c.write(uncounted, time.Now().UnixMilli())
			c.awaitCold()
			synctest.Wait()
			if got, err := p.Sizes(ended); got != (Sizes{Cold: addUpRuns(t, n, p)}) {
				t.Errorf("after the upload: got %+v (%v), want %d cold bytes", got, err, addUpRuns(t, n, p))
			}
		}
	})
}

// Retention would delete too much if it kept the sizes of runs that were replaced.
func TestReplacedRunsAreReported(t *testing.T) {
	check := func(t *testing.T, p *Partition, replace func()) {
		s := p.state.shard
		s.TakeUnchanged(p.ID())
		replace()
		_, end := bounds(t, p)
		if first, second := s.TakeUnchanged(p.ID()), s.TakeUnchanged(p.ID()); first != 0 || second < end {
			t.Errorf("unchanged below %d and then %d, want 0 and at least %d", first, second, end)
		}
	}
	bubble.Test(t, func(t *testing.T) {
		c := newTieredCluster(t, t.TempDir(), sameTier)
		check(t, c.leader("t", 0).partition("t", 0), func() {
			c.write(40, time.Now().UnixMilli())
			c.awaitCold()
		})
	})
	bubble.Test(t, func(t *testing.T) {
		h := newMixedHistory(t, 4, "retention.ms", "-1")
		check(t, h.partition("es", 0), func() {
			h.write(40)
			time.Sleep(time.Minute)
		})
	})
}
