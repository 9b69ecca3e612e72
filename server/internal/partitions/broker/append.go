package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// AppendInternal appends a batch to a partition of an internal topic, on whichever node leads it, and creates the topic or the partition if it is not
// there. Only the node itself writes to these topics: fronts refuse to. A batch may be there twice after a leader change.
func (b *Broker) AppendInternal(ctx context.Context, name string, partition int32, builder *record.Builder) error {
	if !meta.IsInternal(name) {
		return fmt.Errorf("topic %q is not internal: %w", name, apierr.ErrInvalidRequest)
	}
	topic, err := b.controller.AutoCreate(ctx, name)
	if err == nil && int(partition) >= len(topic.Partitions) && !topic.Options.EventStore {
		topic, err = b.growInternal(ctx, name, partition+1)
	}
	if err != nil {
		return err
	}
	p, err := b.PartitionOf(topic, partition%int32(len(topic.Partitions))) // An event store that had the name first cannot grow.
	if err != nil {
		return err
	}
	_, err = b.appendOnLeader(ctx, p, builder, kinds.CallAppendInternal, record.Anywhere)
	return err
}

// growInternal returns an internal topic once it has that many partitions. Another node may add them first.
func (b *Broker) growInternal(ctx context.Context, name string, count int32) (*meta.Topic, error) {
	result, err := b.controller.CreatePartitions(ctx, &meta.CreatePartitions{Topics: []meta.AddPartitions{{Name: name, Count: count}}})
	if err != nil {
		return nil, err
	}
	if topic := b.View().TopicByName(name); topic != nil && len(topic.Partitions) >= int(count) {
		return topic, nil
	}
	return nil, errors.Join(apierr.ErrUnknownTopicOrPartition, result.Topics[0].Err)
}

// Append appends a batch to a partition, on whichever node leads it, and returns its first offset.
// That is -1 if the records have no consecutive offsets, because an event store had some of them before.
// After ErrTimedOut the batch may be stored, and a repetition would store it again.
func (b *Broker) Append(ctx context.Context, p *Partition, builder *record.Builder) (record.Offset, error) {
	return b.appendOnLeader(ctx, p, builder, kinds.CallAppendRecords, record.Anywhere)
}

// MaxAppendBytes returns the largest batch that Append takes, which must fit into a call.
func (p *Partition) MaxAppendBytes() int {
	return min(p.MaxBatchBytes(), rpc.MaxBytes-2*binary.MaxVarintLen64)
}

// appendOnLeader forwards with a call of the given kind if another node leads. Unless end is record.Anywhere, the
// batch has the condition of a copy: the partition must have no records from that offset on.
//
//	request:  partition, timeout, batch
//	response: first offset
func (b *Broker) appendOnLeader(ctx context.Context, p *Partition, builder *record.Builder, kind uint8, end record.Offset) (first record.Offset, err error) {
	f := b.config.Pool.Get(builder.Bytes())
	defer f.Release()
	if _, err := builder.AppendBatch(f.Bytes()[:0], nil); err != nil {
		return -1, err
	}
	if batch := record.Batch(f.Bytes()); end != record.Anywhere {
		batch.Stamp(end, -1)
		batch.MarkCopy()
	}
	mayRepeat := kind == kinds.CallAppendInternal
	err = rpc.CallLeader(ctx, replica{p}, mayRepeat, func(node int32) (err error) {
		if node == b.config.Node {
			first, err = b.appendLocal(ctx, p, f, kind)
			return err
		}
		slots := b.forwardingSlots(node)
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		case <-ctx.Done():
			return fmt.Errorf("node %d has too many appends in flight: %w", node, apierr.ErrLeaderNotAvailable)
		}
		request := make(rpc.Writer, 0, builder.Bytes()+2*binary.MaxVarintLen64)
		request.Int(int64(p.state.id))
		request.Timeout(ctx)
		request.Rest(f.Bytes())
		r, err := rpc.Call(ctx, b.config.Replication, node, kind, request)
		if err == nil {
			first = record.Offset(r.Int())
		}
		return err
	})
	return first, err
}

// maxForwardedAppends keeps a write to many partitions well below the 64 calls that a node takes from
// another at once.
const maxForwardedAppends = 24

// forwardingSlots returns the channel that has an element for each append on its way to a node.
func (b *Broker) forwardingSlots(node int32) chan struct{} {
	slots, found := b.forwarding.Load(node)
	if !found {
		slots, _ = b.forwarding.LoadOrStore(node, make(chan struct{}, maxForwardedAppends))
	}
	return slots.(chan struct{})
}

// appendLocal appends the batch in f to a partition that this node leads. The caller keeps f.
func (b *Broker) appendLocal(ctx context.Context, p *Partition, f *frame.Frame, kind uint8) (record.Offset, error) {
	// A queue holds back retention until its dead letters are stored, so a full disk must take them.
	_, isCopy := record.Batch(f.Bytes()).Copy()
	areLetters, endLoan := isCopy && p.topic.Options.TakesDeadLetters, func() {}
	if areLetters {
		var err error
		endLoan, err = b.diskSpace.Borrow(ctx, b.clock.Now(), len(f.Bytes()))
		if err != nil {
			return -1, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
	}
	f.Retain()
	outcome := make(chan ProduceResult, 1)
	receiver := ReceiverFunc(func(r ProduceResult) {
		endLoan()
		outcome <- r
	})
	b.Produce([]ProduceBatch{{
		Partition: p, Batch: record.Batch(f.Bytes()), Frame: f, Receiver: receiver,
		ofRegistry: kind == kinds.CallAppendSchemas, hasSpace: areLetters,
	}})
	select {
	case result := <-outcome:
		if result.Shortened || result.Duplicate && record.Batch(f.Bytes()).LastOffsetDelta() > 0 {
			return -1, result.Err
		}
		return result.BaseOffset, result.Err
	case <-ctx.Done():
		return -1, errors.Join(apierr.ErrTimedOut, ctx.Err())
	}
}

// appendHandler returns the handler of batches that are forwarded with a call of one kind.
func (b *Broker) appendHandler(kind uint8) rpc.Handler {
	return func(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
		id, wait := record.Partition(r.Int()), r.Timeout()
		if r.Invalid || record.CheckBatch(r.Buf) != nil {
			return fmt.Errorf("malformed append request: %w", apierr.ErrInvalidRequest)
		}
		p, err := b.lookupPartition(id)
		if err == nil && meta.IsInternal(p.topic.Name) != (kind == kinds.CallAppendInternal) {
			err = fmt.Errorf("topic %q does not take this kind of append: %w", p.topic.Name, apierr.ErrInvalidRequest)
		}
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		f := b.config.Pool.Get(len(r.Buf))
		defer f.Release()
		copy(f.Bytes(), r.Buf)
		first, err := b.appendLocal(ctx, p, f, kind)
		w.Int(int64(first))
		return err
	}
}
