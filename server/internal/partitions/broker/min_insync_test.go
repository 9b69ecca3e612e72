package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/replicas"
)

// majorityProduce produces one batch as with acks=1.
func (n *testNode) majorityProduce(p *Partition, b testBatch) ProduceResult {
	batch, f := n.batch(b)
	outcome := make(chan ProduceResult, 1)
	n.Produce([]ProduceBatch{{Partition: p, Batch: batch, Frame: f, AnyMajority: true, Receiver: ReceiverFunc(func(r ProduceResult) { outcome <- r })}})
	return <-outcome
}

// eventuallyProduces sends a batch until it is accepted and returns its offset.
func (c *testCluster) eventuallyProduces(topic string, b testBatch) record.Offset {
	c.t.Helper()
	offset := record.Offset(-1)
	c.eventually("produce to "+topic, func() error {
		n := c.leader(topic, 0)
		r := n.produce(n.partition(topic, 0), b)
		offset = r.BaseOffset
		return r.Err
	})
	return offset
}

func isolate(c *testCluster, a, b *testNode) {
	host := func(n *testNode) string { return fmt.Sprintf("n%d", n.id) }
	c.pipes.Block(host(a), host(b))
	c.pipes.Block(host(b), host(a))
}

// While a replica is missing that min.insync.replicas requires, writes with acks=all are refused and others work. So do topics for
// which a majority is enough.
func TestMinInsyncReplicasWithoutAFollower(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("three", 1, meta.KeyMinInsyncReplicas, "3")
		c.create("two", 1, meta.KeyMinInsyncReplicas, "2")
		c.create("four", 1, meta.KeyMinInsyncReplicas, "4")
		leader := c.leader("three", 0)
		if options := leader.partition("two", 0).topic.Options; options.MinInsyncReplicas != 0 {
			t.Errorf("a majority is 2, but %d replicas are waited for", options.MinInsyncReplicas)
		}
		leader.mustProduce(leader.partition("three", 0), testBatch{values: []string{"a"}})
		away := c.other(leader)
		away.crash()
		c.eventually("refusal", func() error {
			if r := leader.produce(leader.partition("three", 0), testBatch{values: []string{"b"}}); !errors.Is(r.Err, apierr.ErrNotEnoughReplicas) {
				return fmt.Errorf("error %w, wanted %w", r.Err, apierr.ErrNotEnoughReplicas)
			}
			return nil
		})
		before := leader.read(leader.partition("three", 0), 0)
		if r := leader.produce(leader.partition("three", 0), testBatch{values: []string{"c"}}); !errors.Is(r.Err, apierr.ErrNotEnoughReplicas) {
			t.Errorf("error %v, wanted %v", r.Err, apierr.ErrNotEnoughReplicas)
		}
		if after := leader.read(leader.partition("three", 0), 0); !slices.Equal(before, after) {
			t.Errorf("a refused batch is stored: %v, before %v", after, before)
		}
		if r := leader.majorityProduce(leader.partition("three", 0), testBatch{values: []string{"d"}}); r.Err != nil {
			t.Errorf("acks=1: %v", r.Err)
		}
		leader.mustProduce(leader.partition("two", 0), testBatch{values: []string{"a"}})
		away.start()
		c.eventuallyProduces("three", testBatch{values: []string{"e"}})
		if r := leader.produce(leader.partition("four", 0), testBatch{values: []string{"a"}}); !errors.Is(r.Err, apierr.ErrNotEnoughReplicas) {
			t.Errorf("4 of 3 replicas: error %v", r.Err)
		}
	})
}

// A write is answered when all required replicas have it. One that a replica does not get in time is refused, although it is
// stored, and recognized when the producer sends it again.
func TestMinInsyncReplicasOfASlowFollower(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1, meta.KeyMinInsyncReplicas, "3")
		leader := c.leader("t", 0)
		p := leader.partition("t", 0)
		leader.mustProduce(p, testBatch{values: []string{"a"}, producer: 5})
		slow := c.other(leader)
		isolate(c, leader, slow)
		waits := leader.send(p, testBatch{values: []string{"b"}, producer: 5, sequence: 1})
		time.Sleep(50 * time.Millisecond)
		select {
		case r := <-waits:
			t.Fatalf("answered by a majority: %+v", r)
		default:
		}
		if end, err := p.HighWatermark(); err != nil || end != 2 {
			t.Errorf("end %d, error %v: a committed batch cannot be read", end, err)
		}
		start := time.Now()
		if r := <-waits; !errors.Is(r.Err, apierr.ErrNotEnoughReplicasAfterAppend) || time.Since(start) > replicas.MaxInSyncAge+time.Second {
			t.Errorf("after %v: error %v, wanted %v", time.Since(start), r.Err, apierr.ErrNotEnoughReplicasAfterAppend)
		}
		c.pipes.UnblockAll()
		if offset := c.eventuallyProduces("t", testBatch{values: []string{"b"}, producer: 5, sequence: 1}); offset != 1 {
			t.Errorf("the repetition is at offset %d", offset)
		}
		for _, n := range c.nodes {
			if durable := n.log.Shard(1).Durable(); durable < leader.shard(1).machine.Applied() {
				t.Errorf("node %d has entries up to %d", n.id, durable)
			}
		}
	})
}

// What waits for a follower when the leader changes is answered with an error, and the next leader knows it.
func TestMinInsyncReplicasWhenTheLeaderChanges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1, meta.KeyMinInsyncReplicas, "3")
		leader := c.leader("t", 0)
		p := leader.partition("t", 0)
		leader.mustProduce(p, testBatch{values: []string{"a"}, producer: 5})
		slow := c.other(leader)
		isolate(c, leader, slow)
		waits := leader.send(p, testBatch{values: []string{"b"}, producer: 5, sequence: 1})
		time.Sleep(20 * time.Millisecond)
		next := c.transferLeadership(leader)
		if r := <-waits; !errors.Is(r.Err, apierr.ErrNotEnoughReplicasAfterAppend) {
			t.Errorf("error %v, wanted %v", r.Err, apierr.ErrNotEnoughReplicasAfterAppend)
		}
		c.pipes.UnblockAll()
		if offset := c.eventuallyProduces("t", testBatch{values: []string{"b"}, producer: 5, sequence: 1}); offset != 1 {
			t.Errorf("node %d has the repetition at offset %d", next.id, offset)
		}
		c.eventuallyProduces("t", testBatch{values: []string{"c"}, producer: 5, sequence: 2})
	})
}

// Closing a node answers what waits.
func TestCloseWhileReplicasAreAwaited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1, meta.KeyMinInsyncReplicas, "3")
		leader := c.leader("t", 0)
		isolate(c, leader, c.other(leader))
		waits := leader.send(leader.partition("t", 0), testBatch{values: []string{"b"}})
		time.Sleep(20 * time.Millisecond)
		leader.stop()
		if r := <-waits; r.Err == nil {
			t.Error("answered without an error")
		}
	})
}

// A logRecorder keeps the text of warnings.
type logRecorder struct {
	slog.Handler
	mu       sync.Mutex
	warnings []string
}

func (r *logRecorder) Enabled(context.Context, slog.Level) bool { return true }

func (r *logRecorder) Handle(_ context.Context, entry slog.Record) error {
	if entry.Level == slog.LevelWarn {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.warnings = append(r.warnings, entry.Message)
	}
	return nil
}

// A value that an older release has stored is not enforced. Writes continue, with a warning, until it is set again.
func TestMinInsyncReplicasOfOlderReleases(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1, meta.KeyMinInsyncReplicas, "3")
		for _, n := range c.nodes { // The mark is the last byte of the topic's row.
			key := append([]byte{'t'}, n.View().TopicByName("t").ID[:]...)
			row, _, err := n.index.Get(record.Metadata, key)
			batch := n.index.NewBatch()
			batch.Put(record.Metadata, key, row[:len(row)-1])
			if err := errors.Join(err, batch.Commit()); err != nil {
				t.Fatal(err)
			}
			batch.Close()
			c.restart(n)
		}
		leader := c.leader("t", 0)
		away := c.other(leader)
		away.crash()
		recorder := &logRecorder{Handler: slog.DiscardHandler}
		leader.logger = slog.New(recorder)
		for range 3 {
			leader.mustProduce(leader.partition("t", 0), testBatch{values: []string{"a"}})
		}
		if len(recorder.warnings) != 1 || !strings.Contains(recorder.warnings[0], "min.insync.replicas") {
			t.Errorf("warnings: %q", recorder.warnings)
		}
		result, err := leader.Metadata().IncrementalAlterConfigs(t.Context(), &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{{
			Resource: meta.Resource{Type: meta.ResourceTopic, Name: "t"}, Changes: []meta.ConfigChange{{Name: meta.KeyMinInsyncReplicas, Value: new("3")}},
		}}})
		if err != nil || result.Resources[0].Err != nil {
			t.Fatal(err, result)
		}
		c.eventually("refusal", func() error {
			if r := leader.produce(leader.partition("t", 0), testBatch{values: []string{"b"}}); !errors.Is(r.Err, apierr.ErrNotEnoughReplicas) {
				return fmt.Errorf("error %w, wanted %w", r.Err, apierr.ErrNotEnoughReplicas)
			}
			return nil
		})
	})
}

// An append to a stream whose topic is also recompressed is refused on whichever node it arrives, and succeeds later.
func TestMinInsyncReplicasOfStreams(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("es", 1, "eventstore.enable", "true", "compression.type", "zstd", meta.KeyMinInsyncReplicas, "3")
		leader := c.leader("es", 0)
		if _, err := leader.append("k", ExpectNone, "first"); err != nil {
			t.Fatal(err)
		}
		away := c.other(leader)
		away.crash()
		c.eventually("refusal", func() error {
			for _, n := range c.nodes {
				if n.Broker == nil {
					continue
				}
				if _, err := n.append("k", 0, "second"); !errors.Is(err, apierr.ErrNotEnoughReplicas) {
					return fmt.Errorf("error %w, wanted %w", err, apierr.ErrNotEnoughReplicas)
				}
			}
			return nil
		})
		away.start()
		c.eventually("append", func() error {
			_, err := away.append("k", 0, "second")
			return err
		})
		if got := c.leader("es", 0).history("k"); !slices.Equal(got, []string{"v-first", "v-second"}) {
			t.Errorf("the stream has %v", got)
		}
	})
}
