package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// Limits for the cost of a record, a partition and a connection. They are counts, not times, so that they do not depend on
// the machine or its load. A change that needs more raises the limit and says why.
const (
	// In batches of 62 records: one allocation per batch would be 0.016, one per record 1. The actual ones are for Raft's
	// messages; the leader has two for each entry of 8 such batches.
	mostAllocationsMean   = 0.1 // over the three nodes
	mostAllocationsLeader = 0.2
	// Three copies in the log, plus headers of batches and entries, padding and the index.
	mostBytesWritten = 3.1
	// Per node. Each request is one entry; a sync for each would be 1.97.
	mostSyncsPerMegabyte = 2.5
	// Per node, with 256 concurrent requests of one record each.
	mostSyncsPerSingleRecord = 0.5
	// Of all nodes, for a lone write. The minimum is 4 and 3; the rest is for heartbeats and other background work.
	mostMessagesPerWrite = 5.5
	mostSyncsPerWrite    = 3.5

	mostHeapPerIdlePartition = 256     // bytes, for one that was not used since the start
	mostHeapPerUsedPartition = 8 << 10 // bytes, for one with a batch, whose frame stays in the pool
	mostHeapPerConnection    = 32 << 10
	mostGoroutines           = 2 // per connection
	// For work that does not depend on the number of partitions, such as a new segment or a compaction of the index.
	slack = 16
)

// A gate compares a measured value with its limit.
func gate(t *testing.T, what string, measured, limit float64) {
	t.Helper()
	t.Logf("%-46s %10.4g   (limit %g)", what, measured, limit)
	if measured > limit {
		t.Errorf("%s: %.4g, the limit is %g", what, measured, limit)
	}
}

// TestGatesOfRecords measures what three real nodes do for each record. The heartbeat is long, so that a stalled machine
// causes no election.
func TestGatesOfRecords(t *testing.T) {
	c := newTestCluster(t, 3, "--heartbeat", "20s")
	c.StartAll()
	c.createTopic("gates", 8, nil)
	leader := c.leader(c.client(), "gates", 0)

	t.Run("bulk", func(t *testing.T) {
		l := &rawLoad{address: c.Kafka(leader), topic: "gates", partitions: 8, records: 62, recordBytes: 1024, connections: 4, inFlight: 4}
		l.run(t, 60)
		cost := measureBulk(t, c, l)
		for round := 1; round < 5 && (cost.mean > mostAllocationsMean || cost.most > mostAllocationsLeader || cost.written > mostBytesWritten); round++ {
			// On a busy machine Raft sends fewer entries at a time and pools are emptied, which only adds to the cost.
			t.Logf("round %d: %.4g allocations per record, %.4g of the leader, %.4g bytes per byte: measured again", round, cost.mean, cost.most, cost.written)
			cost = measureBulk(t, c, l)
		}
		for node, syncs := range cost.syncs {
			gate(t, fmt.Sprintf("node %d: syncs per MB", node+1), syncs, mostSyncsPerMegabyte)
		}
		gate(t, "allocations per record, mean of the nodes", cost.mean, mostAllocationsMean)
		gate(t, "allocations per record, the leader", cost.most, mostAllocationsLeader)
		gate(t, "bytes written per byte produced, three nodes", cost.written, mostBytesWritten)
	})

	t.Run("one at a time", func(t *testing.T) {
		const records = 500
		l := &rawLoad{address: c.Kafka(leader), topic: "gates", partitions: 1, records: 1, recordBytes: 300, connections: 1, inFlight: 1}
		before := c.scrape(t)
		l.run(t, records)
		after := c.scrape(t)
		for series, limit := range map[string]float64{"stela_cluster_messages_total": mostMessagesPerWrite, "stela_log_syncs_total": mostSyncsPerWrite} {
			count := 0.0
			for node := range after {
				count += after[node].get(t, series) - before[node].get(t, series)
			}
			gate(t, series+" per lone write", count/records, limit)
		}
	})

	t.Run("single records", func(t *testing.T) {
		l := &rawLoad{address: c.Kafka(leader), topic: "gates", partitions: 1, records: 1, recordBytes: 1024, connections: 16, inFlight: 16}
		l.run(t, 1000)
		before := c.scrape(t)
		l.run(t, 20_000)
		after := c.scrape(t)
		for node := range after {
			syncs := after[node].get(t, "stela_log_syncs_total") - before[node].get(t, "stela_log_syncs_total")
			gate(t, fmt.Sprintf("node %d: syncs per single record", node+1), syncs/20_000, mostSyncsPerSingleRecord)
		}
	})
}

// bulkCost is the cost of a load with large batches.
type bulkCost struct {
	syncs      []float64 // per MB, by node
	mean, most float64   // allocations per record, of the nodes
	written    float64   // bytes written by all nodes per byte produced
}

// measureBulk sends 300 requests and measures their cost. The allocations of an idle node, for heartbeats and scrapes, are
// measured for a second before and subtracted.
func measureBulk(t *testing.T, c *testCluster, l *rawLoad) bulkCost {
	t.Helper()
	const requests, mallocs = 300, "go_memstats_mallocs_total"
	quiet, idle := c.scrape(t), time.Now()
	<-time.After(time.Second)
	before, start := c.scrape(t), time.Now()
	l.run(t, requests)
	after := c.scrape(t)
	background := max(1, float64(time.Since(start))/float64(start.Sub(idle)))
	records, bytes := float64(requests*l.partitions*l.records), float64(requests*l.partitions*l.records*l.recordBytes)
	var cost bulkCost
	for node := range after {
		spent := func(series string) float64 { return after[node].get(t, series) - before[node].get(t, series) }
		allocations := spent(mallocs) - background*(before[node].get(t, mallocs)-quiet[node].get(t, mallocs))
		cost.mean += allocations / records / float64(len(after))
		cost.most = max(cost.most, allocations/records)
		cost.syncs = append(cost.syncs, spent("stela_log_syncs_total")/(bytes/1e6))
		cost.written += (spent("stela_log_written_bytes_total") + spent("stela_index_written_bytes_total")) / bytes
	}
	return cost
}

// TestGatesOfPartitions measures what 5,000 partitions and 100 connections cost a node.
func TestGatesOfPartitions(t *testing.T) {
	const partitions, connections = 5000, 100
	s, err := server.New(server.Config{Data: t.TempDir(), Kafka: []server.Listener{{Bind: "127.0.0.1:0"}}, HTTP: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	testcluster.Eventually(t, "a node that is ready", func(context.Context) error { return s.Ready() })
	address := s.Addresses().Kafka["PLAINTEXT"]
	conn := dialRaw(t, address)
	createRaw(t, conn, "first", 1)
	(&rawLoad{address: address, topic: "first", partitions: 1, records: 1, recordBytes: 10, connections: 1, inFlight: 1}).run(t, 10)

	empty := spentNow(t)
	createRaw(t, conn, "many", partitions)
	idle := spentNow(t)
	(&rawLoad{address: address, topic: "many", partitions: partitions, records: 1, recordBytes: 10, connections: 1, inFlight: 1}).run(t, 1)
	used := spentNow(t)
	for name, now := range map[string]spent{"created": idle, "used": used} {
		gate(t, name+" partitions: goroutines for all of them", float64(now.goroutines-empty.goroutines), slack)
		gate(t, name+" partitions: open files for all of them", float64(now.files-empty.files), slack)
	}
	gate(t, "bytes of heap per idle partition", float64(idle.heap-empty.heap)/partitions, mostHeapPerIdlePartition)
	gate(t, "bytes of heap per used partition", float64(used.heap-empty.heap)/partitions, mostHeapPerUsedPartition)

	// Background work, such as a flush of the index, may hold megabytes during one round. Connections cost the same in each.
	var goroutines, heap []float64
	for range 3 {
		before := spentNow(t)
		l := &rawLoad{address: address, topic: "first", partitions: 1, records: 1, recordBytes: 10, connections: connections, inFlight: 1}
		l.open(t)
		l.run(t, 2*connections)
		after := spentNow(t)
		goroutines = append(goroutines, float64(after.goroutines-before.goroutines)/connections)
		heap = append(heap, float64(after.heap-before.heap)/connections)
	}
	slices.Sort(goroutines)
	slices.Sort(heap)
	gate(t, "goroutines per connection, median", goroutines[1], mostGoroutines+float64(slack)/connections)
	gate(t, "bytes of heap per connection, both ends, median", heap[1], mostHeapPerConnection)
}

// spent has the resources that this process uses.
type spent struct {
	heap       int64
	goroutines int
	files      int // 0 without /proc
}

// spentNow collects garbage and returns the resources that remain.
func spentNow(t *testing.T) spent {
	t.Helper()
	runtime.GC()
	runtime.GC() // a sync.Pool is emptied by the second collection
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	open, _ := os.ReadDir("/proc/self/fd")
	return spent{heap: int64(memory.HeapAlloc), goroutines: runtime.NumGoroutine(), files: len(open)}
}

// scraped has the sum of a node's series by name.
type scraped map[string]float64

// get returns a series, which must exist.
func (s scraped) get(t *testing.T, name string) float64 {
	t.Helper()
	value, ok := s[name]
	if !ok {
		t.Fatalf("/metrics has no %s", name)
	}
	return value
}

// scrape reads /metrics of all nodes.
func (c *testCluster) scrape(t *testing.T) []scraped {
	t.Helper()
	all := make([]scraped, c.Size)
	for i := range all {
		response, err := http.Get("http://" + c.HTTP(i+1) + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
		all[i] = scraped{}
		for line := range strings.Lines(string(text)) {
			name, value, ok := strings.Cut(strings.TrimSpace(line), " ")
			if !ok || strings.HasPrefix(line, "#") {
				continue
			}
			name, _, _ = strings.Cut(name, "{")
			number, err := strconv.ParseFloat(value[strings.LastIndexByte(value, ' ')+1:], 64)
			if err == nil {
				all[i][name] += number
			}
		}
	}
	return all
}

// createRaw creates a topic without a client library, which would keep metadata in memory.
func createRaw(t *testing.T, conn *rawConn, name string, partitions int32) {
	t.Helper()
	in := kmsg.NewPtrCreateTopicsRequest()
	in.SetVersion(4)
	in.TimeoutMillis = int32(testTimeout / time.Millisecond)
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, partitions, -1
	in.Topics = append(in.Topics, topic)
	out := conn.request(t, in).(*kmsg.CreateTopicsResponse)
	if code := out.Topics[0].ErrorCode; code != 0 {
		t.Fatalf("create topic %s: code %d", name, code)
	}
}
