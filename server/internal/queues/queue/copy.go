package queue

import (
	"cmp"
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// maxLetterHeaderBytes is more than the headers that a dead letter adds to its record.
const maxLetterHeaderBytes = 64 << 10

// isLarge reports whether a copy of a record may not fit into a call between nodes.
func isLarge(e *subscription.Event) bool { return sizeOf(e) > rpc.MaxBytes-maxLetterHeaderBytes }

// newCopyBuilder returns a builder for dead letters or their records. The mark of a copy tells the
// leader that they are no new jobs, so it accepts their delays, and lets letters use the disks' reserve.
func newCopyBuilder() *record.Builder {
	builder := record.NewBuilder()
	builder.Copy = new(record.Anywhere)
	return builder
}

// appendCopy appends a record with other headers of a dead letter.
func (s *Service) appendCopy(ctx context.Context, target *broker.Partition, e *subscription.Event, headers []record.Header) error {
	builder := newCopyBuilder()
	builder.Add(s.broker.Now().UnixMilli(), e.Key, e.Value, append(withoutLetterHeaders(e.Headers), headers...))
	if builder.Bytes() > target.MaxBatchBytes() {
		return fmt.Errorf("a record of %d bytes exceeds max.message.bytes: %w", builder.Bytes(), apierr.ErrMessageTooLarge)
	}
	_, err := s.broker.Append(ctx, target, builder)
	return err
}

// appendLarge is appendCopy on the target's leader, which reads the record from its own replica.
//
//	item: source partition, offset, list of (name, value) of headers
func (s *Service) appendLarge(ctx context.Context, target *broker.Partition, source record.Partition, offset record.Offset, headers []record.Header) error {
	return callEach(ctx, s, kinds.CallQueueCopy, []*broker.Partition{target},
		func(p *broker.Partition) *broker.Partition { return p },
		func(w *rpc.Writer, _ *broker.Partition) {
			writeNumbers(w, int64(source), int64(offset), int64(len(headers)))
			for _, h := range headers {
				w.Bytes(h.Key)
				w.Bytes(h.Value)
			}
		},
		func(*rpc.Reader, *broker.Partition) {})
}

func (s *Service) handleCopy(ctx context.Context, _ *leadership, r *rpc.Reader, _ *rpc.Writer) error {
	return s.handleEach(r, func(target *broker.Partition) error {
		source, err := s.broker.PartitionByNumber(record.Partition(r.Int()))
		offset := record.Offset(r.Int())
		var headers []record.Header
		for range r.Count() {
			headers = append(headers, record.Header{Key: r.Bytes(), Value: r.Bytes()})
		}
		if err = cmp.Or(checkMessage(r), err); err != nil {
			return err
		}
		e, err := s.readOne(ctx, source, offset)
		if e == nil {
			return cmp.Or(err, fmt.Errorf("the record has just been removed: %w", apierr.ErrInvalidRecord))
		}
		if err = s.appendCopy(ctx, target, e, headers); isBadRecord(err) && target.Shard().Leader() != s.broker.Node() {
			return apierr.ErrNotLeader // The record was only too large to be forwarded.
		}
		return err
	})
}

// readOne returns a copy of the record at an offset, or nil if there is none.
func (s *Service) readOne(ctx context.Context, p *broker.Partition, offset record.Offset) (found *subscription.Event, err error) {
	err = s.readRanges(ctx, p, []delivery.Range{{First: offset, Last: offset}}, func(e *subscription.Event, _ int32) bool {
		found = new(clone(e))
		return false
	})
	return found, err
}
