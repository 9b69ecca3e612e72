package broker

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/eventstore"
)

// storedCodecs returns the codec of each batch of a partition.
func (n *testNode) storedCodecs(p *Partition) []record.Codec {
	n.cluster.t.Helper()
	result := n.Fetch(context.Background(), &FetchRequest{
		MaxBytes: 1 << 20, Partitions: []FetchPartition{{Partition: p, MaxBytes: 1 << 20, LeaderEpoch: -1}},
	})
	defer result.Release()
	var codecs []record.Codec
	for _, stored := range result.Partitions[0].Batches {
		for len(stored) > 0 {
			batch, rest, err := record.NextBatch(stored)
			if err != nil {
				n.cluster.t.Fatal(err)
			}
			codecs, stored = append(codecs, batch.Codec()), rest
		}
	}
	return codecs
}

// compression.type decides how batches are stored, whatever the producer used, and can be altered at any time.
func TestCompressionType(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		n := c.nodes[1]
		sent := []record.Codec{record.CodecNone, record.CodecGzip, record.CodecSnappy, record.CodecLZ4, record.CodecZstd}
		wanted := map[string]record.Codec{
			"uncompressed": record.CodecNone, "gzip": record.CodecGzip, "snappy": record.CodecSnappy, "lz4": record.CodecLZ4, "zstd": record.CodecZstd,
		}
		for _, name := range []string{"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"} {
			c.create(name, 1, meta.KeyCompressionType, name, "compression.gzip.level", "9", "compression.lz4.level", "3", "compression.zstd.level", "12")
			var want []record.Codec
			for i, codec := range sent {
				r := n.produce(n.partition(name, 0), testBatch{values: []string{"a", "b"}, codec: codec, producer: 5, sequence: int32(2 * i)})
				if r.Err != nil || r.BaseOffset != record.Offset(2*i) {
					t.Fatalf("%s: offset %d, error %v", name, r.BaseOffset, r.Err)
				}
				if to, ok := wanted[name]; ok {
					codec = to
				}
				want = append(want, codec)
			}
			if got := n.storedCodecs(n.partition(name, 0)); !slices.Equal(got, want) {
				t.Errorf("%s: stored as %v, wanted %v", name, got, want)
			}
			if got := n.read(n.partition(name, 0), 0); len(got) != 10 || got[9] != "9=b" {
				t.Errorf("%s: read %v", name, got)
			}
			// The producer sends its last batch again.
			r := n.produce(n.partition(name, 0), testBatch{values: []string{"a", "b"}, codec: record.CodecZstd, producer: 5, sequence: 8})
			if r.Err != nil || r.BaseOffset != 8 {
				t.Errorf("%s: repetition at offset %d, error %v", name, r.BaseOffset, r.Err)
			}
		}
	})
}

// A batch must not be larger than max.message.bytes, neither as sent nor as stored.
func TestSizeAfterCompression(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		n := c.nodes[1]
		c.create("t", 1, meta.KeyCompressionType, "uncompressed", meta.KeyMaxMessageBytes, "5000")
		r := n.produce(n.partition("t", 0), testBatch{values: []string{strings.Repeat("a", 10_000)}, codec: record.CodecGzip})
		if !errors.Is(r.Err, apierr.ErrMessageTooLarge) {
			t.Errorf("error %v, wanted %v", r.Err, apierr.ErrMessageTooLarge)
		}
		n.mustProduce(n.partition("t", 0), testBatch{values: []string{strings.Repeat("a", 4000)}, codec: record.CodecGzip})
	})
}

// The keys of streams stay readable when the frame that they came in is replaced.
func TestStreamsOfRecompressedBatches(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1, meta.KeyEventStore, "true", meta.KeyCompressionType, "zstd")
		leader := c.leader("t", 0)
		random := rand.New(rand.NewPCG(1, 1))
		for i := range 50 {
			result, err := leader.Streams().Append(t.Context(), &eventstore.AppendRequest{
				Topic: "t", Key: []byte{'k', byte('0' + i%5)}, Expected: ExpectAny, Events: []eventstore.Event{{ID: "e" + strings.Repeat("x", i), Value: make([]byte, random.IntN(500))}},
			})
			if err != nil || result.FirstVersion != int64(i/5) {
				t.Fatalf("event %d: version %d, error %v", i, result.FirstVersion, err)
			}
		}
		slice, err := leader.Streams().Read(t.Context(), &eventstore.ReadRequest{Topic: "t", Key: []byte("k3"), Limit: 100, MinVersion: -1})
		if err != nil || len(slice.Events) != 10 || slice.LastVersion != 9 {
			t.Errorf("%d events up to version %d, error %v", len(slice.Events), slice.LastVersion, err)
		}
		if codecs := leader.storedCodecs(leader.partition("t", 0)); slices.ContainsFunc(codecs, func(c record.Codec) bool { return c != record.CodecZstd }) {
			t.Errorf("stored as %v", codecs)
		}
	})
}

// Records of compressed batches have a limit of their own, whatever the batch takes.
func TestMaxDecompressedMessageBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		n := c.nodes[1]
		c.create("t", 1, "max.decompressed.message.bytes", "1000")
		small, large := strings.Repeat("a", 900), strings.Repeat("a", 1000)
		for _, codec := range []record.Codec{record.CodecNone, record.CodecGzip} {
			n.mustProduce(n.partition("t", 0), testBatch{values: []string{small, small}, codec: codec})
			r := n.produce(n.partition("t", 0), testBatch{values: []string{small, large, small, large}, codec: codec})
			if codec == record.CodecNone {
				if r.Err != nil {
					t.Errorf("a record that was not compressed: %v", r.Err)
				}
				continue
			}
			if !errors.Is(r.Err, apierr.ErrInvalidRecord) || len(r.RecordErrors) != 2 || r.RecordErrors[0].Index != 1 || r.RecordErrors[1].Index != 3 {
				t.Errorf("error %v, records %v", r.Err, r.RecordErrors)
			}
		}
	})
}

// An altered producer.id.expiration.ms counts at once.
func TestProducerExpiryIsAltered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(c *testConfig) { c.settings.ProducerExpiry = time.Hour })
		n := c.nodes[1]
		if got := n.producerExpiry(); got != time.Hour {
			t.Errorf("%v at the start", got)
		}
		result, err := n.Metadata().IncrementalAlterConfigs(t.Context(), &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{{
			Resource: meta.Resource{Type: meta.ResourceBroker}, Changes: []meta.ConfigChange{{Name: meta.KeyProducerExpirationMs, Value: new("5000")}},
		}}})
		if err != nil || result.Resources[0].Err != nil {
			t.Fatal(err, result)
		}
		if got := n.producerExpiry(); got != 5*time.Second {
			t.Errorf("%v after it was altered", got)
		}
	})
}
