package eventstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/patience"
)

// maxConcurrentAppends is how many groups of one batch are appended at a time.
const maxConcurrentAppends = 32

// Repartition stores a batch that a Kafka producer sent to the wrong partition of a topic. It
// appends each record to the stream of its key, and leaves records without a key in the partition
// that the producer chose. After an error, some of the records may be stored. With noRetry, an event
// that cannot be compared with a cold one counts as new.
func (s *Store) Repartition(ctx context.Context, topic *meta.Topic, chosen Partition, batch record.Batch, noRetry bool) error {
	groups, err := s.groupRecords(batch, len(topic.Partitions), min(chosen.MaxBatchBytes(), maxAppendBytes))
	if err != nil {
		return err
	}
	var lastProgress atomic.Pointer[time.Time]
	lastProgress.Store(new(time.Now()))
	var tierHangs *atomic.Bool
	if noRetry && topic.Options.Tiered {
		tierHangs = new(atomic.Bool)
	}
	errs := make([]error, len(groups))
	slots := make(chan struct{}, maxConcurrentAppends)
	var all sync.WaitGroup
	for i, group := range groups {
		group.tierHangs = tierHangs
		slots <- struct{}{}
		all.Go(func() {
			ctx, cancel := context.WithDeadline(ctx, lastProgress.Load().Add(rpc.DefaultTimeout))
			defer cancel()
			if errs[i] = s.appendGroup(ctx, topic, chosen, group); errs[i] == nil && noRetry {
				lastProgress.Store(new(time.Now())) // Nobody would send the rest again, so progress earns more time.
			}
			<-slots
		})
	}
	all.Wait()
	err = cmp.Or(errs...)
	if errors.Is(err, apierr.ErrNotLeader) || errors.Is(err, apierr.ErrLeaderNotAvailable) {
		// On their own, these errors would promise that nothing was stored.
		return fmt.Errorf("%w: %w", apierr.ErrTimedOut, err)
	}
	return err
}

// A recordGroup holds records that are appended together, in batches that fit into the topic and into a message between nodes.
type recordGroup struct {
	partition int32 // noStream for the records without a key
	batches   []*record.Builder
	hasIDs    bool // every record has an event id

	tierHangs *atomic.Bool // for the whole batch; nil without noRetry or a tier
}

const noStream = -1

// groupRecords returns the records of a batch by partition. None of them expects a version, so no stream's
// conflict can reject the records of another. The new batches are not compressed, so each is cut at maxBytes.
func (s *Store) groupRecords(batch record.Batch, partitions, maxBytes int) ([]*recordGroup, error) {
	byPartition := map[int32]*recordGroup{}
	var groups []*recordGroup
	for r, err := range s.config.Records(batch) {
		if err != nil {
			return nil, fmt.Errorf("%w: %w", err, apierr.ErrCorruptMessage)
		}
		partition := int32(noStream)
		if r.Key != nil {
			partition = streams.PartitionFor(r.Key, partitions)
		}
		group := byPartition[partition]
		if group == nil {
			group = &recordGroup{partition: partition, hasIDs: true}
			byPartition[partition] = group
			groups = append(groups, group)
		}
		group.add(&r, batch.Timestamp(&r), maxBytes)
	}
	return groups, nil
}

func (g *recordGroup) add(r *record.Record, timestamp int64, maxBytes int) {
	id, _ := streams.EventIdentity(r)
	if n := len(g.batches); n == 0 || g.batches[n-1].Bytes()+recordBytes(r) > maxBytes {
		g.batches = append(g.batches, record.NewBuilder())
	}
	g.batches[len(g.batches)-1].Add(timestamp, r.Key, r.Value, r.Headers)
	g.hasIDs = g.hasIDs && len(id) > 0
}

// recordBytes returns an upper bound on the size of a record in a batch.
func recordBytes(r *record.Record) int {
	const lengths = 32
	n := lengths + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += len(h.Key) + len(h.Value) + lengths
	}
	return n
}

func (s *Store) appendGroup(ctx context.Context, topic *meta.Topic, chosen Partition, group *recordGroup) error {
	to := chosen
	if group.partition != noStream {
		var err error
		if to, err = s.config.Cluster.Partition(topic, group.partition); err != nil {
			return err
		}
	}
	for _, builder := range group.batches {
		if err := s.appendPart(ctx, to, group, builder); err != nil {
			return err
		}
	}
	return nil
}

// appendPart appends one batch with records of a group.
func (s *Store) appendPart(ctx context.Context, to Partition, group *recordGroup, builder *record.Builder) error {
	f, err := s.encode(builder)
	if err != nil {
		return err
	}
	defer f.Release()
	if group.partition == noStream {
		return to.Produce(ctx, f, false)
	}
	produce := func(ctx context.Context, noRetry bool) error {
		return rpc.CallLeader(ctx, to, group.hasIDs, func(node int32) error {
			if node == s.config.Node {
				return to.Produce(ctx, f, noRetry)
			}
			return s.forwardRepartitioned(ctx, node, to, f.Bytes(), noRetry)
		})
	}
	if group.tierHangs == nil {
		return produce(ctx, false)
	}
	if ctx = patience.For(ctx, streams.NoRetryWait); group.tierHangs.Load() {
		ctx = patience.None(ctx) // One wait is enough for the new events behind it.
	}
	if err = produce(ctx, false); !errors.Is(err, apierr.ErrStorage) {
		return err
	}
	if errors.Is(err, apierr.ErrLoading) {
		group.tierHangs.Store(true)
	}
	return produce(ctx, true)
}

// forwardRepartitioned sends records to the leader of their partition.
//
//	request:  partition, timeout, no retry, batch
//	response: nothing
func (s *Store) forwardRepartitioned(ctx context.Context, node int32, p Partition, batch []byte, noRetry bool) error {
	w := make(rpc.Writer, 0, len(batch)+3*binary.MaxVarintLen64)
	w.Int(int64(p.ID()))
	w.Timeout(ctx)
	w.Bool(noRetry)
	w.Rest(batch)
	_, err := rpc.Call(ctx, s.config.Transport, node, kinds.CallAppendRepartitioned, w)
	return err
}

func (s *Store) handleRepartitioned(ctx context.Context, r *rpc.Reader, _ *rpc.Writer) error {
	id, timeout, noRetry := record.Partition(r.Int()), r.Timeout(), r.Bool()
	if r.Invalid || record.CheckBatch(r.Buf) != nil {
		return fmt.Errorf("malformed request with repartitioned records: %w", apierr.ErrInvalidRequest)
	}
	return s.serve(ctx, id, timeout, func(ctx context.Context, p Partition) error {
		f := s.config.Pool.Get(len(r.Buf))
		defer f.Release()
		copy(f.Bytes(), r.Buf)
		return p.Produce(ctx, f, noRetry)
	})
}
