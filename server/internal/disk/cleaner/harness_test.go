package cleaner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/clock"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const segmentBytes = 64 << 10

// A testNode has a cleaner and a compactor over a real log, index and Raft group in memory. Tests
// run their passes one by one, unless they start the goroutines.
type testNode struct {
	t           *testing.T
	disk        *testDisk
	pool        *frame.Pool
	log         *log.Log
	index       *index.Index
	replication *replication.Node
	leading     sync.WaitGroup // until all shards have a leader
	shards      []*fakeShard   // the data shards
	shard       *fakeShard     // the first of them
	cleaner     *Cleaner
	compactor   *Compactor
	filler      testPartition // of a topic whose records only take up space
	logged      loggedProblems

	controller *meta.StateMachine
	current    atomic.Pointer[meta.View] // the controller's
	view       atomic.Pointer[meta.View] // the node's
	link       link

	skipped atomic.Int64  // nanoseconds that the time of day is ahead of the bubble's
	limit   atomic.Uint64 // the bits of the compactor's rate
	ingest  float64       // the producers' bytes per second, as the compactor sees them
}

// A link is the state of the connection to the controller.
type link int

const (
	connected link = iota
	lagging        // the node learns of changes only when it asks
	cutOff
)

// withNode runs a subtest in virtual time with a node that has one data shard.
func withNode(t *testing.T, name string, test func(*testing.T, *testNode)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) { test(t, newTestNode(t, 1)) })
	})
}

func newTestNode(t *testing.T, shards int) *testNode {
	n := &testNode{t: t, disk: &testDisk{FS: vfs.NewMem()}, pool: frame.NewPool(1 << 20)}
	fatal := func(err error) { t.Error(err) }
	n.check(n.disk.MkdirAll("data", 0o700))
	identity, err := replication.OpenIdentity(n.disk.FS, "data", 1)
	n.check(err)
	n.log, err = log.Open(log.Config{
		FS: n.disk, Dir: "data/log", Incarnation: identity.Incarnation, SegmentBytes: segmentBytes, TailBytes: segmentBytes / 2,
		Pool: n.pool, Fatal: fatal,
	})
	n.check(err)
	n.index, err = index.Open(index.Config{FS: n.disk.FS, Dir: "data/index", CacheBytes: 1 << 20, MemtableBytes: 1 << 20, Fatal: fatal})
	n.check(err)
	n.replication, err = replication.New(replication.Config{
		Identity: *identity, Network: network.NewPipes().Host("n1"), FS: n.disk.FS, Dir: "data", Log: n.log, Pool: n.pool,
		Logger: slog.New(slog.DiscardHandler), Fatal: fatal, DataShards: shards,
		HeartbeatTimeout: time.Minute, CommitTimeout: time.Minute, // so that idle hours cost little
	})
	n.check(err)
	var all []*fakeShard
	for id := range record.Shard(shards + 1) {
		all = append(all, &fakeShard{
			node: n, id: id, turn: make(chan struct{}, 1), before: map[string]func() error{}, after: map[string]func() error{},
			sums: map[int64][]index.SegmentPartition{}, partitions: map[record.Partition]*fakePartition{}, calls: map[string]int{},
		})
	}
	n.shards, n.shard = all[1:], all[1]
	n.makeCleaners()
	n.leading.Add(len(all))
	n.check(n.replication.Start(func(id record.Shard) replication.StateMachine { return all[id] }))
	n.leading.Wait()
	t.Cleanup(func() {
		n.cleaner.Close()
		n.compactor.Close()
		n.check(errors.Join(n.replication.Close(), n.index.Close(), n.log.Close()))
		if errs := n.logged.take(slog.LevelError); len(errs) > 0 {
			t.Errorf("logged %q", errs)
		}
	})

	n.controller = meta.New(meta.Config{Node: 1, Nodes: 1, HasTier: true})
	n.controller.SetDataShards(shards)
	n.submit(&meta.RegisterBroker{Broker: meta.Broker{Node: 1, Listeners: []meta.Listener{{Name: "PLAINTEXT", Host: "n1", Port: 9092}}}})
	n.filler = n.create("filler", "retention.ms=-1")
	return n
}

func (n *testNode) makeCleaners() {
	shards := func() (shards []Shard) {
		for _, s := range n.shards {
			shards = append(shards, s)
		}
		return shards
	}
	timeOfDay := clock.New(clock.Config{Node: 1, Nodes: func() []int32 { return []int32{1} }, Local: n.now, Transport: noPeers{}})
	logger, codecs, start := slog.New(&n.logged), &record.Codecs{}, time.Now()
	n.setLimit(math.Inf(1))
	n.cleaner = New(Config{
		Log: n.log, Index: n.index, Replication: n.replication, Clock: timeOfDay, Shards: shards, View: n.view.Load, Logger: logger,
		RetentionInterval: 24 * time.Hour, ProducerExpiry: n.producerExpiry,
		IsCompacting: func(p record.Partition) bool { return n.compactor.IsCompacting(p) },
	})
	n.compactor = NewCompactor(CompactorConfig{
		Log: n.log, Index: n.index, Clock: timeOfDay, Shards: shards, View: n.view.Load, Logger: logger, Codecs: codecs,
		Records:        func(b record.Batch) iter.Seq2[record.Record, error] { return codecs.Records(b, 1<<20) },
		BytesPerSecond: func() float64 { return math.Float64frombits(n.limit.Load()) },
		IngestedBytes:  func() int64 { return int64(n.ingest * time.Since(start).Seconds()) },
		Interval:       15 * time.Second, MaxEntryBytes: segmentBytes / 8, RelocationDistance: 1, OnRewrite: n.cleaner.OnDrop,
		Pressure:     func(context.Context) log.Pressure { return n.log.Pressure() },
		PauseCleaner: n.cleaner.Pause, IsUploading: func(record.Partition) bool { return false },
	})
}

func (n *testNode) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *testNode) setLimit(bytesPerSecond float64) { n.limit.Store(math.Float64bits(bytesPerSecond)) }

func (n *testNode) now() time.Time { return time.Now().Add(time.Duration(n.skipped.Load())) }

// skip advances the time of day at once.
func (n *testNode) skip(d time.Duration) { n.skipped.Add(int64(d)) }

// loseTime gives the node a clock that no majority has confirmed.
func (n *testNode) loseTime() {
	unconfirmed := clock.New(clock.Config{Node: 1, Nodes: func() []int32 { return []int32{1, 2, 3} }, Local: n.now, Transport: noPeers{}})
	n.cleaner.config.Clock, n.compactor.config.Clock = unconfirmed, unconfirmed
}

// producerExpiry is a day, unless the node's view has another value.
func (n *testNode) producerExpiry() time.Duration {
	if ms, ok := n.view.Load().AlteredNumber(meta.KeyProducerExpirationMs); ok {
		return time.Duration(ms) * time.Millisecond
	}
	return 24 * time.Hour
}

func (n *testNode) confirmedView() (*meta.View, error) {
	if n.link == cutOff {
		return nil, apierr.ErrTimedOut
	}
	n.view.Store(n.current.Load())
	return n.view.Load(), nil
}

// submit changes the controller's metadata.
func (n *testNode) submit(request meta.Request) {
	n.t.Helper()
	records, response, err := n.controller.Handle(n.now(), request)
	if err != nil || len(records) == 0 {
		n.t.Fatalf("%T changed nothing: %+v, %v", request, response, err)
	}
	for _, r := range records {
		n.check(n.controller.Replay(r, nil))
	}
	if n.current.Store(n.controller.View()); n.link == connected {
		n.view.Store(n.controller.View())
		n.cleaner.OnMetadataChange()
	}
}

// settings parses configs of the form "name=value name=value".
func settings(configs string) (parsed []meta.Setting) {
	for config := range strings.FieldsSeq(configs) {
		name, value, _ := strings.Cut(config, "=")
		parsed = append(parsed, meta.Setting{Name: name, Value: &value})
	}
	return parsed
}

// create creates a topic with one partition.
func (n *testNode) create(name, configs string) testPartition {
	n.t.Helper()
	n.submit(&meta.CreateTopics{Topics: []meta.CreateTopic{{Name: name, Partitions: 1, ReplicationFactor: -1, Configs: settings(configs)}}})
	info := n.controller.View().TopicByName(name).Partitions[0]
	return testPartition{n.shards[info.Shard-1], info.Partition}
}

// alter sets configs of a topic, or of all brokers if the name is empty.
func (n *testNode) alter(topic, configs string) {
	n.t.Helper()
	resource := meta.ChangeConfigs{Resource: meta.Resource{Type: meta.ResourceTopic, Name: topic}}
	if topic == "" {
		resource.Resource.Type = meta.ResourceBroker
	}
	for _, s := range settings(configs) {
		resource.Changes = append(resource.Changes, meta.ConfigChange{Name: s.Name, Value: s.Value})
	}
	n.submit(&meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{resource}})
}

func (n *testNode) delete(topic string) {
	n.t.Helper()
	n.submit(&meta.DeleteTopics{Topics: []meta.TopicRef{{Name: topic}}})
}

// compact runs a round of compaction a second later, when all records are old enough.
func (n *testNode) compact() {
	n.skip(time.Second)
	n.compactor.compactTopics()
}

// roll fills the active segment with records that are deleted at once, and returns its number.
func (n *testNode) roll() int64 {
	segment := n.log.Active()
	for n.log.Active() == segment {
		n.filler.writeBatches(1, segmentBytes/8)
	}
	n.filler.deleteBefore(n.filler.state().end)
	synctest.Wait()
	return segment
}

func (n *testNode) hasSegment(number int64) bool {
	return slices.ContainsFunc(n.log.Segments(), func(s log.SegmentInfo) bool { return s.Number == number })
}

// A testPartition is a partition as producers and consumers see it.
type testPartition struct {
	shard *fakeShard
	id    record.Partition
}

func (p testPartition) state() fakePartition { return p.shard.state(p.id) }

// batch builds a batch from records of the form "key=value". The key of "=value" and the value of
// "key=" are null. A value that ends in "+" is padded with about 1,000 spaces.
func (p testPartition) batch(b *record.Builder, records string) record.Batch {
	for r := range strings.SplitSeq(records, ",") {
		var fields [2][]byte
		for i, field := range strings.SplitN(r, "=", 2) {
			if field != "" {
				fields[i] = []byte(strings.ReplaceAll(field, "+", strings.Repeat(" ", 1000)))
			}
		}
		b.Add(p.shard.node.now().UnixMilli(), fields[0], fields[1], nil)
	}
	batch, err := b.AppendBatch(nil, &record.Codecs{})
	p.shard.node.check(err)
	return batch
}

func (p testPartition) store(batch record.Batch) { p.shard.node.check(p.shard.produce(p.id, batch)) }

// write stores batches that are separated by spaces, with records that are separated by commas.
func (p testPartition) write(batches string) {
	for records := range strings.FieldsSeq(batches) {
		p.store(p.batch(record.NewBuilder(), records))
	}
}

// writeBatches stores batches of exactly that size, from 200 bytes to 8 KiB, with distinct keys.
func (p testPartition) writeBatches(count, bytes int) {
	for range count {
		b := record.NewBuilder()
		b.Add(p.shard.node.now().UnixMilli(), fmt.Appendf(nil, "%04d", p.state().end), make([]byte, bytes-record.BatchHeaderBytes-13), nil)
		batch, err := b.AppendBatch(nil, nil)
		p.shard.node.check(err)
		p.store(batch)
	}
}

// writeTransactional stores a batch of producer 7's transaction.
func (p testPartition) writeTransactional(records string) {
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = 7, 0, 0
	batch := p.batch(b, records)
	batch[22] |= 0x10
	batch.SetLastOffsetDelta(batch.LastOffsetDelta()) // renews the checksum
	p.shard.update(p.id, func(state *fakePartition) {
		if state.open == 0 {
			state.open = state.end
		}
	})
	p.store(batch)
}

// endTransaction stores the marker of producer 7's transaction.
func (p testPartition) endTransaction(commit bool) {
	marker, err := record.AppendMarker(nil, 7, 0, commit, 0, p.shard.node.now().UnixMilli())
	p.shard.node.check(err)
	p.store(marker)
	p.shard.update(p.id, func(state *fakePartition) {
		if !commit {
			state.aborted = append(state.aborted, Aborted{ProducerID: 7, First: state.open, Last: state.end - 1})
		}
		state.open = 0
	})
}

func (p testPartition) deleteBefore(offset record.Offset) {
	p.shard.node.check(p.shard.AdvanceLogStarts(context.Background(), []LogStart{{p.id, offset}}))
}

func (p testPartition) runs() []index.Run {
	runs, err := p.shard.node.index.Runs(p.id, 0, math.MaxInt32, nil)
	p.shard.node.check(err)
	return runs
}

func (p testPartition) bytesOf(run *index.Run) []byte {
	stored, f, err := p.shard.node.log.Shard(p.shard.id).Read(run.Index, run.Position, run.Start, run.Bytes)
	p.shard.node.check(err)
	defer f.Release()
	return bytes.Clone(stored)
}

// move replaces consecutive runs by one copy, as relocation does.
func (p testPartition) move(runs ...index.Run) {
	var r Rewrite
	for i := range runs {
		r.Extend(&runs[i])
		r.Batches = append(r.Batches, p.bytesOf(&runs[i])...)
	}
	p.shard.node.check(p.shard.rewrite(&r))
}

func (p testPartition) batches() (batches []record.Batch) {
	for _, run := range p.runs() {
		for stored := p.bytesOf(&run); len(stored) > 0; {
			batch, rest, err := record.NextBatch(stored)
			p.shard.node.check(err)
			p.shard.node.check(record.CheckBatch(batch))
			batches, stored = append(batches, batch), rest
		}
	}
	return batches
}

// read returns the partition's records as "offset:key=value", and its markers as "offset:marker".
func (p testPartition) read() string {
	var lines []string
	for _, batch := range p.batches() {
		if batch.IsControl() {
			lines = append(lines, fmt.Sprintf("%d:marker", batch.BaseOffset()))
			continue
		}
		for r, err := range (&record.Codecs{}).Records(batch, 1<<20) {
			p.shard.node.check(err)
			if offset := batch.Offset(&r); offset >= p.state().start {
				lines = append(lines, fmt.Sprintf("%d:%s=%s", offset, r.Key, bytes.Trim(r.Value, " \x00")))
			}
		}
	}
	return strings.Join(lines, " ")
}

func (p testPartition) wantRecords(want string) {
	p.shard.node.t.Helper()
	if got := p.read(); got != want {
		p.shard.node.t.Errorf("records %q, want %q", got, want)
	}
}

func (p testPartition) wantStart(want record.Offset) {
	p.shard.node.t.Helper()
	if got := p.state().start; got != want {
		p.shard.node.t.Errorf("the partition starts at %d, want %d", got, want)
	}
}

// isIn reports whether some of the partition's records are read from a segment.
func (p testPartition) isIn(segment int64) bool {
	return slices.ContainsFunc(p.runs(), func(run index.Run) bool { return log.SegmentOf(run.Position) == segment })
}

// then turns an action into a hook of a fakeShard.
func then(action func()) func() error {
	return func() error {
		action()
		return nil
	}
}

// A testDisk has a terabyte, of which the test says how much is free.
type testDisk struct {
	vfs.FS
	usedShare   atomic.Uint64 // percent
	removalTime atomic.Int64  // of a segment
}

func (d *testDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	used := d.usedShare.Load() * 1e10
	return vfs.DiskUsage{TotalBytes: 1e12, UsedBytes: used, AvailBytes: 1e12 - used}, nil
}

func (d *testDisk) Remove(name string) error {
	if strings.HasSuffix(name, ".segment") {
		time.Sleep(time.Duration(d.removalTime.Load()))
	}
	return d.FS.Remove(name)
}

// fill makes the disk full, and waits until the log has noticed.
func (d *testDisk) fill() {
	d.usedShare.Store(100)
	time.Sleep(5 * time.Second)
}

// noPeers is the transport of a clock that is never started.
type noPeers struct{ clock.Transport }

func (noPeers) Handle(uint8, func(context.Context, int32, []byte) ([]byte, error)) {}

// loggedProblems is a slog.Handler that keeps warnings and errors. An error that the test does not
// take fails it.
type loggedProblems struct {
	slog.Handler
	mu       sync.Mutex
	messages map[slog.Level][]string
}

func (l *loggedProblems) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn
}

func (l *loggedProblems) Handle(_ context.Context, r slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.messages == nil {
		l.messages = map[slog.Level][]string{}
	}
	message := r.Message
	for attribute := range r.Attrs {
		message += " " + attribute.String()
	}
	l.messages[r.Level] = append(l.messages[r.Level], message)
	return nil
}

func (l *loggedProblems) take(level slog.Level) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer delete(l.messages, level)
	return l.messages[level]
}
