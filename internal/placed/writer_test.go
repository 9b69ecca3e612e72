package placed_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/tests/testcluster"
)

// A target is a cluster with the closed topic "t".
type target struct {
	*testcluster.Virtual
	t      *testing.T
	kafka  *kgo.Client
	admin  *kadm.Client
	writer *placed.Writer
}

func newTarget(t *testing.T, nodes int, partitions int32, configs ...string) *target {
	c := &target{Virtual: testcluster.NewVirtual(t, nodes), t: t}
	c.kafka = c.connect()
	c.admin, c.writer = kadm.NewClient(c.kafka), placed.NewWriter(c.kafka)
	if supported, err := placed.Supported(t.Context(), c.kafka); !supported {
		t.Fatalf("the cluster has no closed topics: %v", err)
	}
	c.create(partitions, configs...)
	return c
}

func (c *target) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *target) connect(options ...kgo.Opt) *kgo.Client {
	kafka, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.Brokers()...), kgo.Dialer(c.ClientConfig().Dial))...)
	c.must(err)
	c.t.Cleanup(kafka.Close)
	return kafka
}

func (c *target) create(partitions int32, configs ...string) {
	values := map[string]*string{placed.SourceConfig: new("elsewhere")}
	for pair := range slices.Chunk(configs, 2) {
		values[pair[0]] = &pair[1]
	}
	_, err := c.admin.CreateTopic(c.t.Context(), partitions, -1, values, "t")
	c.must(err)
}

func (c *target) partitions() []*placed.Partition {
	found, err := c.writer.Partitions(c.t.Context(), "t")
	c.must(err)
	return found["t"]
}

// expect reads partition 0 up to its end, which a consumer must be able to reach.
func (c *target) expect(want []placed.Record) {
	c.t.Helper()
	consumer := c.connect(kgo.KeepControlRecords(), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().AtStart()}}))
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	var got []placed.Record
	for next, end := int64(0), c.partitions()[0].End(); next < end; {
		fetches := consumer.PollFetches(ctx)
		c.must(fetches.Err())
		for _, r := range fetches.Records() {
			if next = r.Offset + 1; !r.Attrs.IsControl() {
				got = append(got, placed.Record{Offset: r.Offset, Timestamp: r.Timestamp.UnixMilli(), LogAppendTime: r.Attrs.TimestampType() == 1, Key: r.Key, Value: r.Value})
			}
		}
	}
	if diff := cmp.Diff(want, got, cmp.Comparer(bytes.Equal)); diff != "" {
		c.t.Errorf("the source (-) and the copy (+):\n%s", diff)
	}
}

func TestRecordsKeepWhatTheTopicWouldReject(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTarget(t, 1, 1, "cleanup.policy", "compact,delete", "retention.ms", "1", "max.message.bytes", "100", "message.timestamp.type", "LogAppendTime")
		source := []placed.Record{
			{Offset: 7, Timestamp: 1, Value: make([]byte, 2<<20)},
			{Offset: 9, Timestamp: 1 << 42, Key: []byte("a")},
			{Offset: 1 << 40, Timestamp: -1, Key: []byte("b")},
			{Offset: 1<<40 + 1, Timestamp: 5, LogAppendTime: true},
			{Offset: 1<<40 + 2, Timestamp: 6, LogAppendTime: true},
		}
		p := c.partitions()[0]
		for i := range source {
			p.Add(&source[i])
		}
		p.TrimTo(3)
		p.SkipTo(1 << 41)
		c.must(c.writer.Flush(t.Context(), p))
		time.Sleep(10 * time.Minute)
		if p = c.partitions()[0]; p.Start() != 3 || p.End() != 1<<41 {
			t.Errorf("the partition has the offsets %d to %d", p.Start(), p.End())
		}
		c.expect(source)
	})
}

func TestFetchedBatches(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTarget(t, 1, 1)
		p, want := c.partitions()[0], []placed.Record(nil)
		var batch record.Batch
		for codec := range record.CodecLZ4 + 1 { // franz-go's decoder for zstd cannot run in virtual time.
			for _, deltas := range [][]int32{{0, 1, 2, 3}, {1, 2}} {
				b, base := record.NewBuilder(), p.Next()+1
				b.Codec, b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = codec, 5, 1, 70, true
				for _, delta := range deltas {
					b.AddAt(delta, 9, nil, []byte("v"), nil)
					want = append(want, placed.Record{Offset: base + int64(delta), Timestamp: 9, Value: []byte("v")})
				}
				var err error
				batch, err = b.AppendBatch(nil, &record.Codecs{})
				c.must(err)
				batch.Stamp(record.Offset(base), 12)
				batch.SetLastOffsetDelta(3)
				p.AddBatch(batch)
				p.AddBatch(batch)
			}
		}
		c.must(c.writer.Flush(t.Context(), p))
		c.expect(want)

		end := p.End()
		batch[len(batch)-1]++
		p.AddBatch(batch)
		p.TrimTo(end + 10)
		if err := c.writer.Flush(t.Context(), p); !errors.Is(err, record.ErrCorrupt) || p.End() != end {
			t.Errorf("a damaged batch has moved the end from %d to %d: %v", end, p.End(), err)
		}
	})
}

func TestTwoWritersWhileNodesRestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, source := newTarget(t, 3, 1), make([]placed.Record, 600)
		for i := range source {
			source[i] = placed.Record{Offset: int64(3 * i), Value: fmt.Append(nil, i)}
		}
		var writers sync.WaitGroup
		for seed := range uint64(2) {
			p, random := c.partitions()[0], rand.New(rand.NewPCG(seed, 0))
			writers.Go(func() {
				for next := 0; next < len(source); next = int(p.End()+2) / 3 {
					for _, r := range source[next:min(len(source), next+1+random.IntN(9))] {
						p.Add(&r)
					}
					p.SkipTo(p.Next() + random.Int64N(3))
					if err := c.writer.Flush(t.Context(), p); err != nil && !errors.Is(err, placed.ErrMoved) {
						t.Error(err)
						return
					}
					time.Sleep(time.Duration(random.IntN(200)) * time.Millisecond)
				}
			})
		}
		for node := 1; node <= 3; node++ {
			c.Kill(node)
			time.Sleep(2 * time.Second)
			c.Start(node)
			c.AwaitReady()
		}
		writers.Wait()
		c.expect(source)
	})
}

func TestOpening(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ctx := newTarget(t, 3, 1000), t.Context()
		all := c.partitions()
		for _, p := range all {
			p.TrimTo(50)
		}
		c.must(c.writer.Flush(ctx, all...))
		_, err := c.admin.AlterTopicConfigsState(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("-1")}}, "t")
		c.must(err)
		if err := c.kafka.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(); !errors.Is(err, kerr.PolicyViolation) {
			t.Errorf("an early producer got %v", err)
		}
		if _, body := c.GetFrom(1, "/metrics"); !strings.Contains(body, "stela_closed_topics 1") {
			t.Error("the metrics lack the closed topic")
		}
		for range 2 {
			c.must(placed.Open(ctx, c.kafka, "t"))
		}
		if r, err := c.kafka.ProduceSync(ctx, &kgo.Record{Topic: "t"}).First(); err != nil || r.Offset != 50 {
			t.Errorf("the first record got offset %d: %v", r.Offset, err)
		}
		closed, err := c.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: placed.SourceConfig, Value: new("elsewhere")}}, "t")
		if c.must(err); !errors.Is(closed[0].Err, kerr.InvalidConfig) {
			t.Errorf("closing the topic again: %v", closed[0].Err)
		}
		all[0].SkipTo(60)
		if err := c.writer.Flush(ctx, all[0]); !errors.Is(err, placed.ErrOpen) {
			t.Errorf("a late writer got %v", err)
		}
	})
}

func TestRecreatedTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTarget(t, 1, 1)
		p := c.partitions()[0]
		_, err := c.admin.DeleteTopic(t.Context(), "t")
		c.must(err)
		c.create(1)
		p.Add(&placed.Record{})
		if err := c.writer.Flush(t.Context(), p); !errors.Is(err, placed.ErrGone) {
			t.Errorf("the writer of the earlier topic got %v", err)
		}
	})
}
