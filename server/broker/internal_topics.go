package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/meta"
	"github.com/stela-db/stela/server/rpc"
)

// AppendInternal appends a batch to a partition of an internal topic, on whichever node leads it, and creates the topic if it is not
// there. Only the node itself writes to these topics: fronts refuse to. A batch may be there twice after a leader change.
func (b *Broker) AppendInternal(ctx context.Context, name string, partition int32, builder *record.Builder) error {
	if !meta.IsInternal(name) {
		return fmt.Errorf("topic %q is not internal: %w", name, ErrInvalidRequest)
	}
	topic, err := b.controller.AutoCreate(ctx, name)
	if err != nil {
		return err
	}
	p, err := b.PartitionOf(topic, partition%int32(len(topic.Partitions))) // it may have been there with fewer, as a topic like any other
	if err != nil {
		return err
	}
	f := b.config.Pool.Get(builder.Bytes())
	defer f.Release()
	if _, err := builder.AppendBatch(f.Bytes()[:0], nil); err != nil {
		return err
	}
	return rpc.CallLeader(ctx, replica{p}, true, func(node int32) error {
		if node == b.config.Node {
			return b.appendInternalLocal(ctx, p, f)
		}
		request := make(rpc.Writer, 0, builder.Bytes()+2*binary.MaxVarintLen64)
		request.Int(int64(p.state.id))
		request.Timeout(ctx)
		request.Rest(f.Bytes())
		_, err := rpc.Call(ctx, b.config.Replication, node, kinds.CallAppendInternal, request)
		return err
	})
}

// appendInternalLocal appends the batch in f to a partition that this node leads. The caller keeps f.
func (b *Broker) appendInternalLocal(ctx context.Context, p *Partition, f *frame.Frame) error {
	f.Retain()
	outcome := make(chan error, 1)
	b.Produce([]ProduceBatch{{
		Partition: p, Batch: record.Batch(f.Bytes()), Frame: f, Receiver: ReceiverFunc(func(r ProduceResult) { outcome <- r.Err }),
	}})
	select {
	case err := <-outcome:
		return err
	case <-ctx.Done():
		return errors.Join(ErrTimedOut, ctx.Err())
	}
}

func (b *Broker) handleAppendInternal(ctx context.Context, r *rpc.Reader, _ *rpc.Writer) error {
	id, wait := record.Partition(r.Int()), r.Timeout()
	if r.Invalid || record.CheckBatch(r.Buf) != nil {
		return fmt.Errorf("malformed append request: %w", ErrInvalidRequest)
	}
	p, err := b.lookupPartition(id)
	if err == nil && !meta.IsInternal(p.topic.Name) {
		err = fmt.Errorf("topic %q is not internal: %w", p.topic.Name, ErrInvalidRequest)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	f := b.config.Pool.Get(len(r.Buf))
	defer f.Release()
	copy(f.Bytes(), r.Buf)
	return b.appendInternalLocal(ctx, p, f)
}
