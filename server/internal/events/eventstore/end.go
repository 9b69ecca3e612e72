package eventstore

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// End returns an offset after all acknowledged events of a topic that indexes tags, and therefore
// has one partition. A node that has applied this much can serve a linearizable read.
func (s *Store) End(ctx context.Context, topic string) (end record.Offset, err error) {
	p, err := s.locate(topic, nil)
	if err != nil {
		return 0, err
	}
	return s.endOf(ctx, p)
}

// PartitionEnd is End for any partition.
func (s *Store) PartitionEnd(ctx context.Context, topic *meta.Topic, number int32) (record.Offset, error) {
	p, err := s.config.Cluster.Partition(topic, number)
	if err != nil {
		return 0, err
	}
	return s.endOf(ctx, p)
}

func (s *Store) endOf(ctx context.Context, p Partition) (end record.Offset, err error) {
	err = rpc.CallLeader(ctx, p, true, func(node int32) (err error) {
		if node == s.config.Node {
			end, err = confirmedEnd(ctx, p)
		} else {
			end, err = s.forwardEnd(ctx, node, p)
		}
		return err
	})
	return end, err
}

func confirmedEnd(ctx context.Context, p Partition) (record.Offset, error) {
	if err := p.VerifyLeadership(ctx); err != nil {
		return 0, err
	}
	return p.HighWatermark()
}

// forwardEnd asks the partition's leader.
//
//	request:  partition, timeout
//	response: high watermark
func (s *Store) forwardEnd(ctx context.Context, node int32, p Partition) (record.Offset, error) {
	var w rpc.Writer
	w.Int(int64(p.ID()))
	w.Timeout(ctx)
	r, err := rpc.Call(ctx, s.config.Transport, node, kinds.CallPartitionEnd, w)
	if err != nil {
		return 0, err
	}
	return record.Offset(r.Int()), checkResponse(r, node)
}

func (s *Store) handleEnd(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
	id, timeout := record.Partition(r.Int()), r.Timeout()
	if r.Invalid {
		return fmt.Errorf("malformed request for a partition's end: %w", apierr.ErrInvalidRequest)
	}
	return s.serve(ctx, id, timeout, func(ctx context.Context, p Partition) error {
		end, err := confirmedEnd(ctx, p)
		w.Int(int64(end))
		return err
	})
}
