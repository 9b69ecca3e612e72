package eventstore

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

const (
	leader   int32 = 1
	follower int32 = 2
)

// A fakeCluster has two stores on top of one index and one set of partitions. The topic "events" is
// an event store with two partitions, and "plain" is an ordinary topic.
type fakeCluster struct {
	t          *testing.T
	index      *index.Index
	stores     map[int32]*Store
	topics     map[string]*meta.Topic
	partitions []*fakePartition

	streamStart int64 // of every stream; earlier versions count as truncated

	handlers map[uint8]func(context.Context, int32, []byte) ([]byte, error) // of the leader

	mu                sync.Mutex // guards the fields below and those of the partitions
	request, response []byte     // of the last call
	loseResponses     int
}

// withCluster runs a test in virtual time.
func withCluster(t *testing.T, test func(t *testing.T, c *fakeCluster)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		db, err := index.Open(index.Config{
			FS: vfs.NewMem(), Dir: "index", CacheBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := db.Close(); err != nil {
				t.Error(err)
			}
		}()
		c := &fakeCluster{
			t: t, index: db, stores: map[int32]*Store{},
			handlers: map[uint8]func(context.Context, int32, []byte) ([]byte, error){},
			topics: map[string]*meta.Topic{
				"events": {Partitions: make([]meta.PartitionInfo, 2), Options: meta.TopicOptions{EventStore: true}},
				"plain":  {Partitions: make([]meta.PartitionInfo, 2)},
			},
		}
		for number := range int32(2) {
			c.partitions = append(c.partitions, &fakePartition{cluster: c, number: number, changed: make(chan struct{}), ids: map[string]bool{}})
		}
		for _, node := range []int32{follower, leader} { // The handlers of the last store remain.
			c.stores[node] = New(Config{
				Node: node, Cluster: c, Transport: c, Index: db, Pool: frame.NewPool(0), Now: time.Now, Records: records,
				BorrowRecords: records,
			})
		}
		test(t, c)
	})
}

// onEachNode runs a test against the leader's store, and against one that has to forward.
func onEachNode(t *testing.T, test func(t *testing.T, c *fakeCluster, s *Store)) {
	t.Helper()
	for name, node := range map[string]int32{"leader": leader, "follower": follower} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *fakeCluster) { test(t, c, c.stores[node]) })
		})
	}
}

func records(batch record.Batch) iter.Seq2[record.Record, error] {
	return new(record.Codecs).Records(batch, rpc.MaxBytes)
}

func (c *fakeCluster) Handle(kind uint8, handler func(context.Context, int32, []byte) ([]byte, error)) {
	c.handlers[kind] = handler
}

func (c *fakeCluster) Call(ctx context.Context, _ int32, kind uint8, request []byte) ([]byte, error) {
	response, err := c.handlers[kind](context.WithoutCancel(ctx), follower, request)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.request, c.response = request, response
	if c.loseResponses > 0 {
		c.loseResponses--
		return nil, replication.ErrUnreachable
	}
	return response, err
}

func (c *fakeCluster) Topic(name string) (*meta.Topic, error) {
	if c.topics[name] == nil {
		return nil, apierr.ErrUnknownTopicOrPartition
	}
	return c.topics[name], nil
}

func (c *fakeCluster) Partition(_ *meta.Topic, number int32) (Partition, error) {
	return c.partitions[number], nil
}

func (c *fakeCluster) PartitionByID(id record.Partition) (Partition, error) {
	for _, p := range c.partitions {
		if p.ID() == id {
			return p, nil
		}
	}
	return nil, apierr.ErrUnknownTopicOrPartition
}

func (c *fakeCluster) partitionOf(key string) *fakePartition {
	return c.partitions[streams.PartitionFor([]byte(key), len(c.partitions))]
}

// A fakePartition stores each batch at once. It recognizes repeated event ids like the sequencer: a
// batch of known events is a duplicate, and one that mixes known and new events is a conflict.
type fakePartition struct {
	Partition // Atomic appends and truncations are tested on real nodes, in server/internal/api/httpapi.

	cluster *fakeCluster
	number  int32
	failure error // returned by appends and by VerifyLeadership

	batches []record.Batch
	times   []layout.AppendTime // of each batch
	next    record.Offset
	ids     map[string]bool
	changed chan struct{} // closed and replaced by each append
}

func (p *fakePartition) Leader() int32                          { return leader }
func (p *fakePartition) Closed() bool                           { return false }
func (p *fakePartition) ID() record.Partition                   { return record.Partition(10 + p.number) }
func (p *fakePartition) Number() int32                          { return p.number }
func (p *fakePartition) MaxBatchBytes() int                     { return 3 << 20 }
func (p *fakePartition) VerifyLeadership(context.Context) error { return p.failure }

func (p *fakePartition) Append(_ context.Context, f *frame.Frame, expected streams.Expected) (AppendResult, error) {
	p.cluster.mu.Lock()
	defer p.cluster.mu.Unlock()
	var key []byte
	var ids []string
	var known int64
	for r, err := range records(f.Bytes()) {
		if err != nil {
			return AppendResult{}, err
		}
		id, _ := streams.EventIdentity(&r)
		key, ids = r.Key, append(ids, string(id))
		if len(id) > 0 && p.ids[string(id)] {
			known++
		}
	}
	count := int64(len(ids))
	head, _, err := p.cluster.index.StreamHead(p.ID(), key)
	switch {
	case err != nil || p.failure != nil:
		return AppendResult{}, cmp.Or(err, p.failure)
	case known == count:
		return AppendResult{Partition: p.number, Duplicate: true}, nil
	case known > 0 || expected != streams.ExpectAny && int64(expected) != head:
		return AppendResult{}, &streams.ConflictError{Expected: expected, Actual: head}
	}
	rows := p.cluster.index.NewBatch()
	defer rows.Close()
	for i, id := range ids {
		p.ids[id] = true
		rows.PutVersion(1, index.StreamVersion{Partition: p.ID(), Key: key, Version: head + 1 + int64(i), Offset: p.next + record.Offset(i), EventID: streams.HashID([]byte(id))})
	}
	return AppendResult{FirstVersion: head + 1, LastVersion: head + count, Partition: p.number, FirstOffset: p.store(f)}, rows.Commit()
}

func (p *fakePartition) StreamStart([]byte) (layout.StreamStart, error) {
	return layout.StreamStart{Start: p.cluster.streamStart}, nil
}

func (p *fakePartition) Produce(ctx context.Context, f *frame.Frame, _ bool) error {
	if len(f.Bytes()) > p.MaxBatchBytes() {
		return apierr.ErrMessageTooLarge
	}
	for r, err := range records(f.Bytes()) {
		builder := record.NewBuilder()
		builder.Add(0, r.Key, r.Value, r.Headers)
		single := frame.NewPool(0).Get(builder.Bytes())
		if err == nil {
			_, err = builder.AppendBatch(single.Bytes()[:0], nil)
		}
		if err == nil && r.Key != nil {
			_, err = p.Append(ctx, single, streams.ExpectAny)
		} else {
			p.cluster.mu.Lock()
			p.store(single)
			p.cluster.mu.Unlock()
		}
		if single.Release(); err != nil {
			return err
		}
	}
	return nil
}

func (p *fakePartition) store(f *frame.Frame) record.Offset {
	batch := record.Batch(bytes.Clone(f.Bytes()))
	batch.Stamp(p.next, 1)
	p.batches = append(p.batches, batch)
	p.times = append(p.times, layout.AppendTime{First: p.next, Time: time.Now().UnixMilli()})
	p.next = batch.LastOffset() + 1
	close(p.changed)
	p.changed = make(chan struct{})
	return batch.BaseOffset()
}

func (p *fakePartition) HighWatermark() (record.Offset, error) {
	p.cluster.mu.Lock()
	defer p.cluster.mu.Unlock()
	return p.next, nil
}

func (p *fakePartition) AwaitChange(ctx context.Context, highWatermark record.Offset) error {
	p.cluster.mu.Lock()
	next, changed := p.next, p.changed
	p.cluster.mu.Unlock()
	if next != highWatermark {
		return nil
	}
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return apierr.ErrTimedOut
	}
}

func (p *fakePartition) find(offset record.Offset) (record.Batch, layout.AppendTime) {
	p.cluster.mu.Lock()
	defer p.cluster.mu.Unlock()
	i := slices.IndexFunc(p.batches, func(b record.Batch) bool { return b.LastOffset() >= offset })
	return p.batches[i], p.times[i]
}

func (p *fakePartition) OpenBatches() BatchReader { return p }

func (*fakePartition) Close() {}

func (p *fakePartition) ReadBatch(_ context.Context, offset record.Offset, visit func(record.Batch) error) error {
	batch, _ := p.find(offset)
	return visit(batch)
}

func (p *fakePartition) AppendTimes(_ context.Context, offset record.Offset) ([]layout.AppendTime, record.Offset, error) {
	batch, at := p.find(offset)
	return []layout.AppendTime{at}, batch.LastOffset(), nil
}

func (*fakePartition) Prefetch(context.Context, iter.Seq[record.Offset]) {}
