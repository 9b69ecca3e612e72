package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/events/conversion"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// keyedEvent returns a batch with one event whose value is its id.
func keyedEvent(key, id string) testBatch {
	return testBatch{key: []byte(key), values: []string{id}, headers: []record.Header{{Key: []byte(streams.HeaderEventID), Value: []byte(id)}}}
}

// writeOrders writes events for five keys to topic es, each to the partition of its key, and adds
// them to want. It retries as a Kafka client does.
func (c *testCluster) writeOrders(want map[string][]string, from, to, padding int) {
	c.t.Helper()
	partitions := len(c.anyNode().View().TopicByName("es").Partitions)
	for i := from; i < to; i++ {
		key := fmt.Sprint("order-", i%5)
		batch := keyedEvent(key, fmt.Sprint(i))
		batch.values[0] += strings.Repeat(" ", padding)
		batch.codec = record.Codec(i % 2 * int(record.CodecGzip))
		number := streams.PartitionFor([]byte(key), partitions)
		c.eventually("write", func() error {
			n := c.leader("es", number)
			return n.produce(n.partition("es", number), batch).Err
		})
		want[key] = append(want[key], batch.values[0])
	}
}

func (c *testCluster) checkOrders(when string, want map[string][]string) {
	c.t.Helper()
	for key, values := range want {
		if got := c.leader("es", 0).history(key); !slices.Equal(got, values) {
			c.t.Errorf("%s: stream %s has %d events, want %d: %.8q", when, key, len(got), len(values), got)
		}
	}
}

func (c *testCluster) convert() {
	c.t.Helper()
	if err := c.leader("es", 0).Metadata().ConvertTopic(c.t.Context(), "es"); err != nil {
		c.t.Fatal(err)
	}
}

// convertUnchecked converts topic es as if its present records had arrived after the check. It
// does not tell the leaders to start.
func (c *testCluster) convertUnchecked() {
	c.t.Helper()
	n := c.leader("es", 0)
	topic := n.View().TopicByName("es")
	response, err := n.controller.Submit(c.t.Context(), &meta.IncrementalAlterConfigs{
		Resources: []meta.ChangeConfigs{{
			Resource: meta.Resource{Type: meta.ResourceTopic, Name: "es"}, Changes: []meta.ConfigChange{{Name: meta.KeyEventStore, Value: new("true")}},
		}},
		Conversions: map[string]meta.ConversionCheck{"es": {Topic: topic.ID, Partitions: len(topic.Partitions)}},
	})
	if err != nil || response.(*meta.AlterConfigsResult).Resources[0].Err != nil {
		c.t.Fatal(response, err)
	}
}

func TestConvertedTopicKeepsItsStreams(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(c *testConfig) { compacts(c); c.segment = 128 << 10 })
		c.create("es", 2, "retention.ms", "600000")
		c.create("short", 1, "retention.ms", "5000")
		want := map[string][]string{}
		c.writeOrders(want, 0, 30, 0)
		n := c.leader("es", 0)
		n.mustProduce(n.partition("es", 0), testBatch{values: []string{"no key"}})
		follower := c.nodes[n.id%3+1]
		converted := make(chan error)
		go func() { converted <- follower.Metadata().ConvertTopic(t.Context(), "es") }()
		c.writeOrders(want, 30, 60, 0)
		if err := <-converted; err != nil {
			t.Fatal(err)
		}
		c.writeOrders(want, 60, 65, 0)
		c.checkOrders("converted", want)
		retry := eventstore.AppendRequest{Topic: "es", Key: []byte("order-0"), Expected: ExpectNone, Events: []eventstore.Event{{ID: "0", Value: []byte(want["order-0"][0])}}}
		if result, err := follower.Streams().Append(t.Context(), &retry); err != nil || !result.Duplicate {
			t.Errorf("repeating an event from before the conversion gave %+v, %v", result, err)
		}

		newest := n.log.Active()
		n.fill(n.partition("short", 0), 2<<20)
		c.awaitRemoval(0, newest)
		c.rebuild()
		c.checkOrders("moved and rebuilt", want)

		wiped := c.nodes[c.leader("es", 0).id%3+1]
		wiped.stop()
		if err := wiped.fs.RemoveAll("data"); err != nil {
			t.Fatal(err)
		}
		wiped.start()
		c.awaitReady()
		c.eventually("the wiped node leads", func() error {
			return c.leader("es", 0).replication.Group(1).TransferLeadershipTo(t.Context(), wiped.id)
		})
		c.eventually("it knows that", func() error { return errorUnless(c.leader("es", 0) == wiped) })
		c.checkOrders("from a snapshot", want)
		if result, err := wiped.append("order-0", 12, "next"); err != nil || result.FirstVersion != 13 {
			t.Errorf("the next append gave %+v, %v", result, err)
		}
	})
}

func TestConversionLiftsRetention(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, compacts)
		c.create("es", 1, "retention.ms", "5000")
		n := c.leader("es", 0)
		n.mustProduce(n.partition("es", 0), testBatch{key: []byte("k"), values: []string{"deleted", "kept"}})
		if _, err := n.DeleteRecords(t.Context(), n.partition("es", 0), 1); err != nil {
			t.Fatal(err)
		}
		c.convert()
		start := time.Now()
		c.eventually("the retention has passed", func() error { return errorUnless(time.Since(start) > 20*time.Second) })
		c.checkOrders("later", map[string][]string{"k": {"kept"}})
	})
}

func TestConversionIsRejectedWithItsCause(t *testing.T) {
	for cause, write := range map[string]func(c *testCluster, n *testNode){
		"murmur2": func(_ *testCluster, n *testNode) {
			n.mustProduce(n.partition("es", 1-streams.PartitionFor([]byte("k"), 2)), keyedEvent("k", "1"))
		},
		"has a key of": func(_ *testCluster, n *testNode) {
			n.mustProduce(n.partition("es", 0), keyedEvent(strings.Repeat("k", streams.MaxKeyBytes+1), "1"))
		},
		"with their versions": func(_ *testCluster, n *testNode) {
			key := []byte(strings.Repeat("k", 200))
			n.mustProduce(n.partition("es", streams.PartitionFor(key, 2)), testBatch{key: key, values: make([]string, 3000), codec: record.CodecGzip})
		},
		"open transaction": func(c *testCluster, _ *testNode) { c.initTransactions("p").write("es", 0, "x") },
		"aborted transaction": func(c *testCluster, n *testNode) {
			producer := c.initTransactions("p")
			producer.write("es", 0, "x")
			producer.end(false)
			c.eventually("the marker", func() error {
				end, err := n.partition("es", 0).HighWatermark()
				return errors.Join(err, errorUnless(end == 2))
			})
		},
	} {
		t.Run(cause, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 1, nil)
				c.create("es", 2)
				n := c.leader("es", 0)
				write(c, n)
				if err := n.Metadata().ConvertTopic(t.Context(), "es"); !errors.Is(err, meta.ErrPolicyViolation) || !strings.Contains(err.Error(), cause) {
					t.Errorf("got %v", err)
				}
				if n.View().TopicByName("es").Options.EventStore {
					t.Error("the topic was converted")
				}
				n.mustProduce(n.partition("es", 0), keyedEvent("k", "2"))
			})
		})
	}
}

// A transaction and a misplaced key may arrive between the check and the change of the metadata.
func TestConversionWaitsForATransaction(t *testing.T) {
	for _, commit := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 1, nil)
			c.create("es", 2)
			n, number := c.leader("es", 0), streams.PartitionFor([]byte("k"), 2)
			n.mustProduce(n.partition("es", 1-number), keyedEvent("k", "misplaced"))
			producer := c.initTransactions("p")
			c.eventually("write", func() error { return producer.sendKeyed("es", number, []byte("k"), "in a transaction").Err })
			n.mustProduce(n.partition("es", number), keyedEvent("k", "after"))
			c.convertUnchecked()
			for range 3 {
				if err := n.produce(n.partition("es", number), keyedEvent("k", "early")).Err; !errors.Is(err, apierr.ErrLeaderNotAvailable) {
					t.Errorf("a write before the partition is indexed gave %v", err)
				}
				synctest.Wait()
			}
			producer.end(commit)
			want := []string{"in a transaction", "after"}
			if !commit {
				want = want[1:]
			}
			c.checkOrders(fmt.Sprint("committed ", commit), map[string][]string{"k": want})
		})
	}
}

// A node whose metadata is behind still takes the topic for an ordinary one.
func TestConvertedPartitionResistsStaleMetadata(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("es", 1)
		want := map[string][]string{}
		c.writeOrders(want, 0, 10, 0)
		n := c.leader("es", 0)
		stale, s := n.partition("es", 0), n.shard(1)
		before, err := n.index.Runs(stale.ID(), 0, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		c.convert()
		c.checkOrders("converted", want)

		if err := n.produce(stale, keyedEvent("order-0", "unversioned")).Err; !errors.Is(err, apierr.ErrLeaderNotAvailable) {
			t.Errorf("a batch without versions gave %v", err)
		}
		if err := s.AdvanceLogStarts(t.Context(), []cleaner.LogStart{{Partition: stale.ID(), Offset: 5}}); err != nil {
			t.Fatal(err)
		}
		if start, err := stale.LogStart(); start != 0 {
			t.Errorf("the partition starts at %d: %v", start, err)
		}
		if _, _, err := s.ReadEventCommands(&before[0]); err == nil {
			t.Error("a run from before the conversion can be moved, without its versions")
		}
		runs, err := n.index.Runs(stale.ID(), 0, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		batches, release, err := s.ReadRun(&runs[0])
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		generation, _ := s.Generation()
		if s.Rewrite(t.Context(), &cleaner.Rewrite{Generation: generation, First: runs[0], Last: runs[0], Count: 1, Batches: batches}) == nil {
			t.Error("a rewrite without versions was applied")
		}
		c.checkOrders("afterwards", want)
	})
}

// stoppingShard ends the leader's conversion after its first entry of records.
type stoppingShard struct {
	convertingShard
	stopped chan struct{}
}

func (s stoppingShard) IndexRuns(ctx context.Context, r *cleaner.Rewrite) error {
	err := s.convertingShard.IndexRuns(ctx, r)
	if s.convertingShard.IndexRuns(ctx, r) == nil {
		err = errors.New("the same records were indexed twice")
		s.broker.fatal(err)
	}
	close(s.stopped)
	<-ctx.Done()
	return err
}

func TestConversionContinuesOnTheNextLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, compacts)
		c.create("es", 1)
		want := map[string][]string{}
		c.writeOrders(want, 0, 40, 4<<10)
		c.convertUnchecked()
		n := c.leader("es", 0)
		config, stopped := n.converterConfig(), make(chan struct{})
		config.Transport = idleTransport{}
		config.Shard = func(id record.Shard) conversion.Shard { return stoppingShard{convertingShard{n.shard(id)}, stopped} }
		converter := conversion.New(config)
		converter.Resume(n.partition("es", 0).ID())
		<-stopped
		converter.Close()
		if row, err := layout.ReadPartitionRow(n.index, 1, n.partition("es", 0).ID()); err != nil || row.NextToIndex == 0 || row.NextToIndex >= 40 {
			t.Fatalf("the conversion is not halfway: %+v, %v", row, err)
		}
		c.rebuild()
		c.transferLeadership(c.leader("es", 0))
		c.checkOrders("resumed", want)
	})
}

// idleTransport lets a second converter exist beside the node's own, which handles the calls.
type idleTransport struct{ rpc.Transport }

func (idleTransport) Handle(uint8, func(context.Context, int32, []byte) ([]byte, error)) {}
