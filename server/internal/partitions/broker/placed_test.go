package broker

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A placer fills partition 0 of the closed topic "t", with gaps before, within and after its batches.
type placer struct {
	*testCluster
	end     record.Offset
	written []string
}

func (n *testNode) placedBatch(p *Partition, end record.Offset, batch record.Batch, outcomes chan<- error) ProduceBatch {
	f := n.pool.Get(len(batch))
	copy(f.Bytes(), batch)
	return ProduceBatch{
		Partition: p, Batch: f.Bytes(), Frame: f, Placement: &record.Placement{Topic: p.topic.ID, End: end},
		Receiver: ReceiverFunc(func(r ProduceResult) { outcomes <- r.Err }),
	}
}

func (n *testNode) place(p *Partition, end record.Offset, batch record.Batch) error {
	outcome := make(chan error, 1)
	n.Produce([]ProduceBatch{n.placedBatch(p, end, batch, outcome)})
	return <-outcome
}

func sparseBatch(base record.Offset) record.Batch {
	b := record.NewBuilder()
	b.AddAt(0, time.Now().UnixMilli(), []byte("a"), []byte("value"), nil)
	b.AddAt(2, time.Now().UnixMilli(), []byte("b"), []byte("value"), nil)
	batch, _ := b.AppendBatch(nil, nil)
	record.Batch(batch).Stamp(base, -1)
	return batch
}

func (c *placer) write(entries int) {
	n, outcomes := c.leader("t", 0), make(chan error, 2)
	for p := n.partition("t", 0); entries > 0; entries-- {
		n.Produce([]ProduceBatch{n.placedBatch(p, c.end, sparseBatch(c.end+3), outcomes), n.placedBatch(p, c.end+6, record.EmptyBatch(c.end+10), outcomes)})
		if err := errors.Join(<-outcomes, <-outcomes); err != nil {
			c.t.Fatal(err)
		}
		c.written = append(c.written, fmt.Sprint(c.end+3, "=value"), fmt.Sprint(c.end+5, "=value"))
		c.end += 10
	}
}

// check reads the partition, and again after each node has rebuilt its index from a snapshot.
func (c *placer) check() {
	c.t.Helper()
	for _, rebuilds := range []bool{false, true} {
		if rebuilds {
			for _, n := range c.nodes {
				n.partition("t", 0).state.shard.group.Snapshot()
			}
			c.rebuild()
			c.write(1)
		}
		n := c.leader("t", 0)
		got := slices.DeleteFunc(n.read(n.partition("t", 0), 1), func(line string) bool { return !strings.HasSuffix(line, "=value") })
		if !slices.Equal(got, c.written) {
			c.t.Fatalf("rebuilt %t: got %v, want %v", rebuilds, got, c.written)
		}
	}
}

func (c *testCluster) open(topic string) {
	result, err := c.anyNode().Metadata().IncrementalAlterConfigs(c.t.Context(), &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{{
		Resource: meta.Resource{Type: meta.ResourceTopic, Name: topic},
		Changes:  []meta.ConfigChange{{Name: meta.KeyCopySource, Operation: meta.ConfigDelete}},
	}}})
	if err != nil || result.Resources[0].Err != nil {
		c.t.Fatal(result, err)
	}
}

func TestPlacedBatchesSurviveCompaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := placer{testCluster: newTestCluster(t, 3, compacts)}
		c.create("t", 1, append([]string{meta.KeyCopySource, "s"}, compactedTopic...)...)
		c.write(200)
		c.compacted("t")
		c.written = c.written[len(c.written)-2:]
		c.check()
	})
}

func TestPlacedBatchesSurviveTiering(t *testing.T) {
	for _, isEventStore := range []string{"false", "true"} {
		bubble.Test(t, func(t *testing.T) {
			c := placer{testCluster: newTieredCluster(t, t.TempDir(), sameTier, meta.KeyCopySource, "s", meta.KeyEventStore, isEventStore).testCluster}
			c.write(20)
			c.check()
			c.eventually("cold records", func() error {
				if start, _ := c.leader("t", 0).partition("t", 0).LocalStart(); start < c.end {
					return fmt.Errorf("local from offset %d on", start)
				}
				return nil
			})
			c.check()
		})
	}
}

func TestPlacedBatchesSurviveGathering(t *testing.T) {
	for _, isEventStore := range []string{"false", "true"} {
		bubble.Test(t, func(t *testing.T) {
			h := newMixedHistory(t, 1)
			c := placer{testCluster: h.cluster}
			c.create("t", 1, meta.KeyCopySource, "s", meta.KeyEventStore, isEventStore)
			for range 600 {
				c.write(1)
				h.mustProduce(h.partition("clicks", 0), testBatch{values: []string{strings.Repeat("c", 32<<10)}})
			}
			if time.Sleep(time.Minute); h.CompactionStats().GatheredRuns == 0 {
				t.Error("nothing was gathered")
			}
			c.check()
		})
	}
}

func TestNoPlacedBatchFollowsAnOrdinaryOne(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := placer{testCluster: newTestCluster(t, 3, nil)}
		c.create("t", 1, meta.KeyCopySource, "s")
		c.write(1)
		n := c.leader("t", 0)
		stale := n.partition("t", 0)
		if err := n.produce(stale, testBatch{values: []string{"early"}}).Err; !errors.Is(err, apierr.ErrPolicyViolation) {
			t.Errorf("an early producer got %v", err)
		}
		c.open("t")

		// Both batches reach a leader that still takes the topic for closed, and would fit into one entry.
		outcomes := make(chan error, 2)
		dense, f := n.batch(testBatch{values: []string{"first"}})
		ordinary := n.placedBatch(stale, 0, dense, outcomes)
		ordinary.Placement = nil
		f.Release()
		n.Produce([]ProduceBatch{n.placedBatch(stale, 10, sparseBatch(10), outcomes), ordinary})
		if err := errors.Join(<-outcomes, <-outcomes); err != nil {
			t.Fatal(err)
		}
		for i, change := range []func(){func() {}, func() { c.transferLeadership(n) }, c.rebuild} {
			change()
			n = c.leader("t", 0)
			if err := n.place(&Partition{state: n.partition("t", 0).state, topic: stale.topic}, 14, sparseBatch(14)); !errors.Is(err, errOpen) {
				t.Errorf("step %d: a late batch got %v", i, err)
			}
		}
	})
}

func TestRetentionPassesALeadingGap(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := placer{testCluster: newTestCluster(t, 1, compacts), end: 5}
		c.create("t", 1, meta.KeyCopySource, "s", meta.KeyRetentionMs, "1000")
		n := c.leader("t", 0)
		if err := n.place(n.partition("t", 0), 0, record.EmptyBatch(5)); err != nil {
			t.Fatal(err)
		}
		c.write(2)
		for _, want := range []record.Offset{0, c.end} {
			time.Sleep(time.Minute)
			if start, _ := bounds(t, n.partition("t", 0)); start != want {
				t.Errorf("the partition starts at %d, want %d", start, want)
			}
			c.open("t")
		}
	})
}

// A group may have its offset in the gap, and would be reset if the start passed it.
func TestRetentionKeepsAGapBeforeNewRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := placer{testCluster: newTestCluster(t, 1, compacts), end: 5}
		c.create("t", 1, meta.KeyCopySource, "s")
		n := c.leader("t", 0)
		if err := n.place(n.partition("t", 0), 0, record.EmptyBatch(5)); err != nil {
			t.Fatal(err)
		}
		c.write(1)
		c.open("t")
		time.Sleep(time.Minute)
		if start, _ := bounds(t, n.partition("t", 0)); start != 0 {
			t.Errorf("the partition starts at %d", start)
		}
	})
}

func TestInvalidPlacements(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := placer{testCluster: newTestCluster(t, 1, nil)}
		c.create("t", 1, meta.KeyCopySource, "s")
		c.write(1)
		n, padded := c.leader("t", 0), sparseBatch(10)
		padded.SetLastOffsetDelta(9)
		for name, test := range map[string]struct {
			end   record.Offset
			batch record.Batch
			want  error
		}{
			"repeated":        {0, sparseBatch(3), apierr.ErrOutOfOrderSequence},
			"beyond the end":  {11, sparseBatch(11), apierr.ErrOutOfOrderSequence},
			"overlapping":     {10, sparseBatch(9), apierr.ErrInvalidRecord},
			"overflowing":     {10, sparseBatch(1<<63 - 1), apierr.ErrInvalidRecord},
			"hole at its end": {10, padded, apierr.ErrInvalidRecord},
		} {
			if err := n.place(n.partition("t", 0), test.end, test.batch); !errors.Is(err, test.want) {
				t.Errorf("%s: got %v, want %v", name, err, test.want)
			}
		}
		c.check()
	})
}
