package broker

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// BenchmarkProduce produces to one node on a real disk: what a byte costs without the protocol.
func BenchmarkProduce(b *testing.B) {
	for _, shape := range []struct {
		name       string
		records    int
		size       int
		partitions int32
	}{{"1KB-records", 64, 1024, 12}, {"100B-records", 640, 100, 12}, {"small-batches", 1, 1024, 12}, {"1000-partitions", 4, 1024, 1000}} {
		b.Run(shape.name, func(b *testing.B) {
			c := &testCluster{t: b, pipes: network.NewPipes(), nodes: map[int32]*testNode{}}
			c.tune = func(config *testConfig) { config.segment, config.tail = 64<<20, 32<<20 }
			n := &testNode{cluster: c, id: 1, fs: log.OSFS(), dir: b.TempDir()}
			c.nodes[1] = n
			n.start()
			defer n.stop()
			c.awaitReady()
			c.create("t", shape.partitions)
			var values []string
			for range shape.records {
				values = append(values, strings.Repeat("v", shape.size))
			}
			made, f := n.batch(testBatch{values: values})
			f.Release()
			template := append(record.Batch(nil), made...)
			var partitions []*Partition
			for i := range shape.partitions {
				partitions = append(partitions, n.partition("t", i))
			}
			b.SetBytes(int64(len(template)))
			b.ReportAllocs()
			b.ResetTimer()
			var pending sync.WaitGroup
			for i := range b.N {
				f := n.pool.Get(len(template))
				copy(f.Bytes(), template)
				pending.Add(1)
				n.Produce([]ProduceBatch{{Partition: partitions[i%len(partitions)], Batch: f.Bytes(), Frame: f, Receiver: ReceiverFunc(func(r ProduceResult) {
					if r.Err != nil {
						panic(fmt.Sprint("BUG: ", r.Err))
					}
					pending.Done()
				})}})
			}
			pending.Wait()
		})
	}
}

// BenchmarkAppend appends to streams as 64 clients of the Go client do: each request holds one event for each of 64 streams. The
// disk is in memory.
func BenchmarkAppend(b *testing.B) {
	const clients, count, partitions = 64, 100_000, 12
	c := &testCluster{t: b, pipes: network.NewPipes(), nodes: map[int32]*testNode{}}
	c.tune = func(config *testConfig) { config.segment, config.tail = 64<<20, 32<<20 }
	n := &testNode{cluster: c, id: 1, fs: vfs.NewMem(), dir: "data"}
	c.nodes[1] = n
	n.start()
	defer n.stop()
	c.awaitReady()
	c.create("t", partitions, "eventstore.enable", "true")
	var targets [partitions]*Partition
	for i := range targets {
		targets[i] = n.partition("t", int32(i))
	}
	random := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.1, 8, count-1)
	versions := map[uint64]Expected{}
	value := []byte(strings.Repeat("v", 300))
	header := func(key, value string) record.Header { return record.Header{Key: []byte(key), Value: []byte(value)} }
	var pending sync.WaitGroup
	done := ReceiverFunc(func(r ProduceResult) {
		if r.Err != nil {
			panic(fmt.Sprint("BUG: ", r.Err))
		}
		pending.Done()
	})
	batches := make([]ProduceBatch, 0, clients)
	b.ReportAllocs()
	b.ResetTimer()
	for i := 0; i < b.N; {
		b.StopTimer()
		batches = batches[:0]
		inRequest := map[uint64]bool{}
		for len(batches) < clients {
			stream := random.Uint64()
			if inRequest[stream] {
				continue
			}
			inRequest[stream] = true
			i++
			key := []byte("s" + strconv.FormatUint(stream, 10))
			builder := record.NewBuilder()
			builder.Add(1, key, value, []record.Header{
				header("ce_id", strconv.Itoa(i)), header("ce_specversion", "1.0"), header("ce_type", "bench.event"), header("ce_source", "/bench"),
				header("content-type", "application/json"),
			})
			f := n.pool.Get(builder.Bytes())
			if _, err := builder.AppendBatch(f.Bytes()[:0], nil); err != nil {
				b.Fatal(err)
			}
			expected, known := versions[stream]
			if !known {
				expected = ExpectNone
			}
			versions[stream] = expected + 1
			batches = append(batches, ProduceBatch{
				Partition: targets[streams.PartitionFor(key, partitions)], Batch: f.Bytes(), Frame: f, Conditional: true, Expected: expected, Receiver: done,
			})
		}
		pending.Add(clients)
		b.StartTimer()
		n.Produce(batches)
		pending.Wait()
	}
}
