package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/tags"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/patience"
)

// Streams returns the event store, which appends to streams and reads them.
func (b *Broker) Streams() *eventstore.Store { return b.streams }

func (b *Broker) newEventStore() *eventstore.Store {
	return eventstore.New(eventstore.Config{
		Node: b.config.Node, Cluster: replicaFinder{b}, Transport: b.config.Replication, Index: b.config.Index,
		Pool: b.config.Pool, Now: b.clock.Now, Records: b.decompressor.records, BorrowRecords: b.decompressor.borrowRecords,
	})
}

// A replicaFinder implements eventstore.Cluster.
type replicaFinder struct{ broker *Broker }

func (f replicaFinder) Topic(name string) (*meta.Topic, error) {
	topic := f.broker.View().TopicByName(name)
	if topic == nil {
		return nil, f.broker.controller.NotFoundError(apierr.ErrUnknownTopicOrPartition)
	}
	return topic, nil
}

func (f replicaFinder) Partition(topic *meta.Topic, number int32) (eventstore.Partition, error) {
	p, err := f.broker.PartitionOf(topic, number)
	return replica{p}, err
}

func (f replicaFinder) PartitionByID(id record.Partition) (eventstore.Partition, error) {
	p, err := f.broker.lookupPartition(id)
	if err == nil && !p.topic.Options.EventStore && !p.holdsSchemas() { // The caller already knows of a conversion.
		err = errConverting
	}
	return replica{p}, err
}

// A replica implements eventstore.Partition. It is a type of its own so that front ends, which hold
// a Partition, do not see these methods.
type replica struct{ *Partition }

func (r replica) Leader() int32 { return r.state.shard.group.Leader().Node }

func (r replica) Closed() bool { return r.state.shard.isClosed() }

func (r replica) Append(ctx context.Context, f *frame.Frame, expected streams.Expected) (eventstore.AppendResult, error) {
	count := int64(record.Batch(f.Bytes()).RecordCount())
	stored := r.store(ctx, ProduceBatch{Frame: f, Conditional: true, Expected: expected})
	if stored.Err != nil {
		return eventstore.AppendResult{}, stored.Err
	}
	return eventstore.AppendResult{
		FirstVersion: stored.FirstVersion, LastVersion: stored.FirstVersion + count - 1, Partition: r.number,
		FirstOffset: stored.BaseOffset, Duplicate: stored.Duplicate,
	}, nil
}

func (r replica) AppendAtomic(ctx context.Context, f *frame.Frame, a *streams.Atomic) (eventstore.AtomicResult, error) {
	for {
		if a.Condition != nil {
			if err := r.checkApplied(ctx, a.Condition); err != nil {
				return eventstore.AtomicResult{}, err
			}
		}
		switch stored := r.store(ctx, ProduceBatch{Frame: f, atomic: a}); {
		case stored.Err == nil:
			return eventstore.AtomicResult{FirstOffset: stored.BaseOffset, Duplicate: stored.Duplicate, Written: a.Written}, nil
		case !errors.Is(stored.Err, tags.ErrBehindTail):
			return eventstore.AtomicResult{}, stored.Err
		}
	}
}

// checkApplied checks a condition against the index. A match there is committed, so the rejection
// holds even if this node no longer leads.
func (r replica) checkApplied(ctx context.Context, condition *tags.Condition) error {
	s := r.state.shard
	return s.machine.readComplete(func() error {
		end, err := r.HighWatermark()
		if err != nil {
			return err
		}
		cursor := s.broker.config.Index.Tags(r.ID())
		defer cursor.Close()
		return condition.Check(ctx, cursor.Seek, end)
	})
}

func (r replica) Truncate(ctx context.Context, marker *frame.Frame, expected streams.Expected, t *layout.Truncation) (int64, error) {
	if marker == nil {
		return 0, r.state.shard.proposeAndWait(ctx, t.Append(nil))
	}
	stored := r.store(ctx, ProduceBatch{Frame: marker, Conditional: true, Expected: expected, commands: t.Append(nil)})
	return stored.FirstVersion, stored.Err
}

func (r replica) StreamStart(key []byte) (layout.StreamStart, error) { return r.state.streamStart(key) }

func (r replica) Produce(ctx context.Context, f *frame.Frame, noRetry bool) error {
	return r.store(ctx, ProduceBatch{Frame: f, NoAcks: noRetry}).Err
}

// store hands the batch in batch.Frame to the sequencer and waits for the result. Unlike Produce, it
// does not queue behind the repartitioner, which may be its caller. The caller keeps the frame.
func (r replica) store(ctx context.Context, batch ProduceBatch) ProduceResult {
	batch.Frame.Retain()
	outcome := make(chan ProduceResult, 1)
	batch.Partition, batch.Batch = r.Partition, batch.Frame.Bytes()
	batch.Receiver = ReceiverFunc(func(result ProduceResult) { outcome <- result })
	it, rejected := batch.validate(r.state.shard.broker.clock.Now(), new(record.Reader), new(openingCheck))
	if rejected != nil {
		batch.Frame.Release() // This is another frame if the batch was recompressed.
		return ProduceResult{Err: rejected.Err}
	}
	r.state.shard.enqueue([]sequencerItem{it})
	select {
	case result := <-outcome:
		return result
	case <-ctx.Done():
		return ProduceResult{Err: errors.Join(apierr.ErrTimedOut, ctx.Err())}
	}
}

func (r replica) VerifyLeadership(ctx context.Context) error {
	_, generation, err := r.state.leadership()
	if err == nil {
		err = r.state.checkIndexed(r.topic) // Until then, a stream would look shorter than it is.
	}
	if err != nil {
		return err
	}
	return r.state.shard.verifyLeadership(ctx, generation)
}

func (r replica) AwaitChange(ctx context.Context, highWatermark record.Offset) error {
	p := r.state
	w := newDelayedFetch(1, 1)
	defer w.unwatchAll(p.shard)
	if !w.watchLeadership(p.shard) {
		return apierr.ErrNotLeader
	}
	p.mu.Lock()
	changed := p.highWatermark != highWatermark
	w.watchPartition(p)
	p.mu.Unlock()
	if changed {
		return nil
	}
	select {
	case <-w.signal:
		return nil
	case <-ctx.Done():
		return apierr.ErrTimedOut
	}
}

func (r replica) AppendTimes(ctx context.Context, offset record.Offset) ([]layout.AppendTime, record.Offset, error) {
	s := r.state.shard
	runs, err := s.broker.config.Index.Runs(r.state.id, offset, 1, nil)
	if err != nil || len(runs) == 0 {
		return nil, 0, fmt.Errorf("partition %d has no batch at offset %d: %w", r.state.id, offset, errors.Join(apierr.ErrStorage, err))
	}
	if runs[0].IsCold() {
		ctx, cancel := patience.Bound(ctx)
		defer cancel()
		return s.broker.tier.AppendTimes(ctx, s.id, &runs[0], offset)
	}
	tail, f, err := s.readTail(&runs[0])
	if errors.Is(err, errMoved) {
		return r.AppendTimes(ctx, offset)
	}
	if err != nil {
		return nil, 0, err
	}
	defer f.Release()
	footer, err := record.ParseFooter(tail)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	times, err := layout.AppendTimes(&runs[0], footer)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	return times, runs[0].Last, nil
}
