package broker

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

const pageBytes = 4 << 10

// A diskCost says what has been read from a disk.
type diskCost struct{ bytes, reads int }

// A meteredDisk counts the reads that would pass a page cache, and all bytes that are copied out of it.
type meteredDisk struct {
	vfs.FS

	mu     sync.Mutex // guards the fields below
	cached map[diskPage]bool
	cost   diskCost
	copied int
}

type diskPage struct {
	file   string
	number int64
}

func (d *meteredDisk) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return meteredFile{f, d, name}, nil
}

// measure empties the page cache, and returns what an action then reads.
func (d *meteredDisk) measure(action func()) (cost diskCost, copied int) {
	d.mu.Lock()
	d.cached, d.cost, d.copied = map[diskPage]bool{}, diskCost{}, 0
	d.mu.Unlock()
	action()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cached = nil
	return d.cost, d.copied
}

// evict empties the page cache during a measurement.
func (d *meteredDisk) evict() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.cached)
}

type meteredFile struct {
	vfs.File
	disk *meteredDisk
	name string
}

func (f meteredFile) Prefetch(offset, bytes int64) error {
	f.load(offset, bytes, 0)
	return nil
}

func (f meteredFile) IsCached(offset int64) bool {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.disk.cached[diskPage{f.name, offset / pageBytes}]
}

func (f meteredFile) ReadAt(b []byte, offset int64) (int, error) {
	f.load(offset, int64(len(b)), len(b))
	return f.File.ReadAt(b, offset)
}

// load counts one read for each stretch of missing pages.
func (f meteredFile) load(offset, bytes int64, copied int) {
	d := f.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	d.copied += copied
	reading := false
	for page := (diskPage{f.name, offset / pageBytes}); d.cached != nil && page.number*pageBytes < offset+bytes; page.number++ {
		missing := !d.cached[page]
		if missing {
			d.cost.bytes += pageBytes
		}
		if missing && !reading {
			d.cost.reads++
		}
		d.cached[page], reading = true, missing
	}
}

// A mixedHistory is a node on which the records of the small topic "es" arrive one by one between
// those of the busy topic "clicks".
type mixedHistory struct {
	*testNode
	disk    *meteredDisk
	catchUp string   // the limit on consumers from its next start
	keys    []string // one for each partition of "es"
}

const smallPartitions = 4

func newMixedHistory(t *testing.T, clickPartitions int32, configs ...string) *mixedHistory {
	h := &mixedHistory{keys: make([]string, smallPartitions)}
	c := newTestCluster(t, 1, func(c *testConfig) {
		c.tail = 4 << 10
		if h.catchUp != "" {
			c.settings.BrokerConfigs = map[string]string{meta.KeyFetchCatchUpRate: h.catchUp}
		}
		c.disk = func(fs vfs.FS) vfs.FS {
			h.disk = &meteredDisk{FS: fs}
			return h.disk
		}
	})
	c.create("es", smallPartitions, configs...)
	c.create("clicks", clickPartitions)
	h.testNode = c.leader("es", 0)
	for i := 0; slices.Contains(h.keys, ""); i++ {
		key := fmt.Sprint("order-", i)
		h.keys[streams.PartitionFor([]byte(key), smallPartitions)] = key
	}
	return h
}

// write adds a batch to each partition of both topics, several times.
func (h *mixedHistory) write(rounds int) {
	click := testBatch{values: []string{strings.Repeat("c", 4<<10)}}
	for round := range rounds {
		var batches []ProduceBatch
		var stored sync.WaitGroup
		add := func(p *Partition, b testBatch) {
			stored.Add(1)
			batch, f := h.batch(b)
			batches = append(batches, ProduceBatch{Partition: p, Batch: batch, Frame: f, Receiver: ReceiverFunc(func(r ProduceResult) {
				defer stored.Done()
				if r.Err != nil {
					h.cluster.t.Error(r.Err)
				}
			})})
		}
		for i, p := range h.partitionsOf("es") {
			add(p, testBatch{key: []byte(h.keys[i]), values: []string{fmt.Sprintf("%-140d", round)}})
		}
		for _, p := range h.partitionsOf("clicks") {
			add(p, click)
		}
		h.Produce(batches)
		stored.Wait()
	}
}

func (h *mixedHistory) partitionsOf(topic string) (all []*Partition) {
	for i := range h.View().TopicByName(topic).Partitions {
		all = append(all, h.partition(topic, int32(i)))
	}
	return all
}

// restart empties the node's own caches.
func (h *mixedHistory) restart() {
	h.stop()
	h.start()
	h.cluster.awaitReady()
	h.cluster.leader("es", 0)
}

// A testConsumer fetches as a Kafka connection does.
type testConsumer struct {
	node    *testNode
	request FetchRequest
	batches [][]byte // that it has got, by partition
}

func (n *testNode) newConsumer(partitions []*Partition) *testConsumer {
	c := &testConsumer{node: n, request: FetchRequest{MaxBytes: 16 << 20, Ahead: new(ReadAhead)}, batches: make([][]byte, len(partitions))}
	for _, p := range partitions {
		c.request.Partitions = append(c.request.Partitions, FetchPartition{Partition: p, MaxBytes: 1 << 20, LeaderEpoch: -1})
	}
	return c
}

// fetch returns the size of the next response, and whether there are further records.
func (c *testConsumer) fetch() (bytes int, more bool) {
	result := c.node.Fetch(c.node.cluster.t.Context(), &c.request)
	defer result.Release()
	for i, got := range result.Partitions {
		if got.Err != nil {
			c.node.cluster.t.Fatal(got.Err)
		}
		p := &c.request.Partitions[i]
		c.batches[i], p.Offset = append(c.batches[i], slices.Concat(got.Batches...)...), max(p.Offset, got.Next)
		more = more || p.Offset < got.HighWatermark
	}
	return result.bytes(), more
}

// finish reads to the end, and returns all batches of the partitions one after the other.
func (c *testConsumer) finish() []byte {
	for more := true; more; c.request.Ahead.Load(c.node.Broker) {
		_, more = c.fetch()
	}
	return slices.Concat(c.batches...)
}

func (h *mixedHistory) fetchAll(partitions []*Partition) []byte {
	return h.newConsumer(partitions).finish()
}

// scanAll reads partitions as subscriptions, searches and exports do.
func (h *mixedHistory) scanAll(partitions []*Partition, records int) {
	for _, p := range partitions {
		next := record.Offset(0)
		err := p.Scan(h.cluster.t.Context(), 0, record.Offset(records), func(e *subscription.Event) bool {
			next++
			return e.Offset == next-1
		})
		if err != nil || int(next) != records {
			h.cluster.t.Fatalf("scanned %d records of %d: %v", next, records, err)
		}
	}
}

func (h *mixedHistory) readStreams(events int) {
	for _, key := range h.keys {
		if got := len(h.history(key)); got != events {
			h.cluster.t.Fatalf("stream %s has %d events, want %d", key, got, events)
		}
	}
}

// wantCost checks what a cold read takes from the disk, and that it copies no more out of the page cache.
func (h *mixedHistory) wantCost(what string, most diskCost, read func()) {
	t := h.cluster.t
	t.Helper()
	h.restart()
	cost, copied := h.disk.measure(read)
	t.Logf("%s: %+v of %+v", what, cost, most)
	if cost.reads == 0 || cost.reads > most.reads || max(cost.bytes, copied) > most.bytes {
		t.Errorf("%s took %+v and copied %d bytes, want at most %+v", what, cost, copied, most)
	}
}

func TestScatteredRunsCostOneReadEach(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rounds, clickBytes = 300, 300 * 4 << 10
		h := newMixedHistory(t, 12, "eventstore.enable", "true")
		h.compactor.Close() // The runs must not be gathered.
		h.write(rounds)

		// A round's small records are neighbours, which lie in two pages at most.
		h.wantCost("a fetch of the small topic", diskCost{2 * rounds * pageBytes, rounds}, func() { h.fetchAll(h.partitionsOf("es")) })
		byPartition := diskCost{2 * rounds * pageBytes, 2 * rounds}
		h.wantCost("a scan of the small topic", byPartition, func() { h.scanAll(h.partitionsOf("es"), rounds) })
		h.wantCost("the streams", byPartition, func() { h.readStreams(rounds) })

		busy := diskCost{clickBytes * 5 / 2, rounds}
		h.wantCost("a fetch of one busy partition", busy, func() { h.fetchAll(h.partitionsOf("clicks")[5:6]) })
		h.wantCost("a scan of one busy partition", busy, func() { h.scanAll(h.partitionsOf("clicks")[5:6], rounds) })
		h.wantCost("a fetch of the busy topic", diskCost{12 * clickBytes * 5 / 4, rounds / 8}, func() { h.fetchAll(h.partitionsOf("clicks")) })
		if h.log.Stats().Extents.Hits == 0 {
			t.Error("the busy topic was not read in extents")
		}
	})
}

// The runs of one partition are too far apart to share a read, but those of all are not.
func TestLongFetchSharesReadsAmongPartitions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const partitions, rounds = 256, 2 * maxPlannedRuns / 256
		h := newMixedHistory(t, 1)
		h.compactor.Close() // The runs must not be gathered.
		h.cluster.create("wide", partitions)
		for range rounds {
			for some := range slices.Chunk(h.partitionsOf("wide"), 16) {
				var batches []ProduceBatch
				for _, p := range some {
					batch, f := h.batch(testBatch{values: []string{"v"}})
					batches = append(batches, ProduceBatch{Partition: p, Batch: batch, Frame: f, Receiver: ReceiverFunc(func(ProduceResult) {})})
				}
				h.Produce(batches)
				synctest.Wait() // Otherwise the scheduler decides which batches share an entry, and so how far apart they lie.
				h.mustProduce(h.partition("clicks", 0), testBatch{values: []string{strings.Repeat("c", 16<<10)}})
			}
		}
		most := diskCost{int(h.log.Stats().BytesWritten), 3 * rounds}
		h.wantCost("a fetch", most, func() { h.fetchAll(h.partitionsOf("wide")) })
		if stats := h.log.Stats(); stats.PlannedReads == 0 {
			t.Errorf("the reads were not planned: %+v", stats)
		}
	})
}

// Each byte of a batch is damaged in turn, also those that its checksum does not cover.
func TestPlannedReadsServeNoDamage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newMixedHistory(t, 4)
		h.write(3)
		p := h.partition("es", 0)
		runs, err := h.index.Runs(p.ID(), 0, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		want := h.fetchAll([]*Partition{p})
		for at := range int64(runs[0].Bytes) {
			where := func(header, _ int64) int64 { return header + int64(runs[0].Start) + at }
			h.flip(p, 0, where)
			result := h.Fetch(t.Context(), &FetchRequest{MaxBytes: 1 << 20, Partitions: one(p, 0)})
			if got := result.Partitions[0]; got.Err != nil {
				h.flip(p, 0, where) // A single node has no copy to repair it with.
			} else if !slices.Equal(slices.Concat(got.Batches...), want) {
				t.Errorf("the damage in byte %d was served", at)
			}
			result.Release()
			synctest.Wait() // for the repair
		}
		if stats := h.log.Stats(); stats.PlannedReads == 0 || stats.Extents.Loaded > 0 || stats.Repaired == 0 {
			t.Errorf("the reads were not planned, or repaired no offset: %+v", stats)
		}
	})
}
