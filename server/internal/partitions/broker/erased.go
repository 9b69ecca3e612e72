package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// A backup may be older than an erasure, so the restore of a topic asks the cluster what it has erased.

// Erased returns the partition's erasures, including those that are not done.
func (p *Partition) Erased(ctx context.Context) (erased layout.Erased, err error) {
	if _, _, err := p.CatchUp(ctx); err != nil {
		return erased, err
	}
	err = appliedTopic{p.state.shard.broker, p.topic}.read(p.number, func(state *partitionState) (err error) {
		erased, err = state.shard.readErased(state.id)
		return err
	})
	if err == nil && p.state.shard.broker.View().IsDeleted(p.ID()) { // Its rows may have moved during the read.
		err = fmt.Errorf("topic %s has just been deleted: %w", p.topic.Name, apierr.ErrLeaderNotAvailable)
	}
	return erased, err
}

// Redactions returns a number that grows whenever an erasure has redacted records of a topic on this node.
func (b *Broker) Redactions(topic *meta.Topic) (sum uint64, _ error) {
	if !topic.Options.EventStore && !topic.Options.TakesDeadLetters {
		return 0, nil
	}
	for _, info := range topic.Partitions {
		order, err := layout.ReadPurgeOrder(b.config.Index, info.Shard, info.Partition)
		if err != nil {
			return 0, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		sum += uint64(order.Index)
	}
	return sum, nil
}

// FormerErasures returns the erasures in a partition of a deleted topic. The partition must have had records.
func (b *Broker) FormerErasures(partition record.Partition) (layout.Erased, error) {
	if !b.View().IsDeleted(partition) {
		return layout.Erased{}, fmt.Errorf("partition %d does not belong to a deleted topic: %w", partition, apierr.ErrInvalidRequest)
	}
	for _, s := range b.dataShards() {
		restores := s.Restores()
		row, err := layout.ReadPartitionRow(b.config.Index, s.id, partition)
		if err == nil && !row.Dropped {
			continue
		}
		erased, readErr := layout.ReadFormerErasures(b.config.Index, s.id, partition)
		if err = cmp.Or(err, readErr); err != nil {
			return erased, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if restores%2 == 0 && restores == s.Restores() {
			return erased, nil
		}
	}
	return layout.Erased{}, fmt.Errorf("node %d has not finished deleting the topic: %w", b.config.Node, apierr.ErrLeaderNotAvailable)
}

// keepErasures outlasts the rows that are dropped with a partition. It keeps no keys.
func (m *shardStateMachine) keepErasures(p *partitionState) error {
	if !m.supports(meta.KeptErasures) {
		return nil
	}
	erased, err := m.shard.readErased(p.id)
	erased.WriteFormer(m.batch, m.shard.id, p.id)
	return err
}

func (s *shard) readErased(partition record.Partition) (layout.Erased, error) {
	erased := layout.Erased{Streams: map[[16]byte]int64{}}
	rows, streamsError := s.broker.config.Index.Scan(s.id, layout.StreamStartKey(partition, nil))
	for row, value := range rows {
		_, key, start, err := layout.ParseStreamStart(row, value)
		if err != nil {
			return erased, err
		}
		if start.Erased > 0 {
			erased.Streams[streams.HashKey(key)] = start.Erased
		}
	}
	rows, recordsError := s.broker.config.Index.Scan(s.id, layout.ErasedRecordsPrefix(partition))
	for row, value := range rows {
		r, err := layout.ParseErasedRecord(row, value)
		if err != nil {
			return erased, err
		}
		erased.Records = append(erased.Records, r)
	}
	return erased, errors.Join(streamsError(), recordsError())
}
