package broker

import (
	"errors"
	"fmt"
	"math"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

func isRemoval(kind uint8) bool {
	return kind == kinds.CommandLogStart || kind == kinds.CommandDropPartition || kind == kinds.CommandRewrite || kind == kinds.CommandSlice ||
		kind == kinds.CommandTimeBounds
}

// hasRemovals reports whether an entry has commands that remove rows.
func hasRemovals(footer record.Footer) bool {
	for command := range footer.Commands() {
		if isRemoval(command.Kind) {
			return true
		}
	}
	return false
}

// applyRemoval applies a command that removes rows.
func (m *shardStateMachine) applyRemoval(e *replication.Committed, command record.Command) error {
	if command.Kind == kinds.CommandSlice {
		return m.applySlice(e, command.Body)
	}
	if command.Kind == kinds.CommandTimeBounds {
		return m.applyTimeBounds(e, command.Body)
	}
	if command.Kind == kinds.CommandDropPartition {
		partition, err := layout.ParseDrop(command.Body)
		if err != nil {
			return err
		}
		return m.dropPartition(e, partition)
	}
	partition, start, err := layout.ParseLogStart(command.Body)
	if err != nil {
		return err
	}
	return m.advanceLogStart(e, partition, start)
}

// applyCommand applies a command that adds something.
func (m *shardStateMachine) applyCommand(e *replication.Committed, command record.Command, now int64) error {
	switch command.Kind {
	case kinds.CommandStamp, kinds.CommandPlace:
		return nil
	case kinds.CommandGroup:
		return m.shard.coordinator.Replay(m.batch, command.Body)
	case kinds.CommandQueue:
		return m.applyQueue(command.Body)
	case kinds.CommandVersions:
		return m.applyVersions(command.Body)
	case kinds.CommandTags:
		return m.applyTags(command)
	case kinds.CommandTruncate:
		return m.applyTruncation(e, command.Body)
	case kinds.CommandEraseRecord:
		return m.applyEraseRecord(e, command.Body)
	case kinds.CommandErasure, kinds.CommandRecordErasure:
		return m.applyErasure(e, command)
	case kinds.CommandSequence:
		key, epoch, b, err := producers.ParseSequence(command.Body)
		if err != nil {
			return err
		}
		p := m.shard.broker.partitions.get(key.Partition, m.shard)
		a, err := m.loadPartition(p)
		if err != nil || p.row.Dropped {
			return err
		}
		return m.appendProducerBatch(a, key, epoch, b, now)
	case kinds.CommandExpireProducer:
		return m.expireProducer(command.Body)
	case kinds.CommandBeginTransaction, kinds.CommandEndTransaction:
		return m.applyTransaction(e, command, now)
	case kinds.CommandTransaction:
		return m.shard.transactions.Replay(m.batch, command.Body)
	case kinds.CommandCompacted:
		return m.applyCompacted(e, command.Body)
	case kinds.CommandConvert:
		return m.applyConversion(e, command.Body)
	case kinds.CommandInTier:
		return m.applyInTier(e, command.Body)
	case kinds.CommandTierMarks:
		if len(command.Body) > 0 {
			m.batch.Put(m.shard.id, []byte{kinds.RowTierMarks}, command.Body)
		}
		return nil
	case kinds.CommandFeatureLevel:
		return m.applyLevel(command.Body)
	}
	// Ignoring a command of a newer release would make this replica differ from those that know it.
	return fmt.Errorf("unknown command kind %d, written by a newer release", command.Kind)
}

// applyVersions adds the versions of one batch's records. writeBatch asserts that they are dense.
func (m *shardStateMachine) applyVersions(body []byte) error {
	return streams.VisitVersions(body, func(partition record.Partition, key []byte, version int64, offset record.Offset, id streams.EventID) error {
		p := m.shard.broker.partitions.get(partition, m.shard)
		if _, err := m.loadPartition(p); err != nil {
			return err
		}
		if p.row.Dropped {
			return nil
		}
		m.streamHeads.Add(partition, key, version)
		m.batch.PutVersion(m.shard.id, index.StreamVersion{Partition: partition, Key: key, Version: version, Offset: offset, EventID: id})
		return nil
	})
}

// applyTags indexes the types and tags of one batch's events.
func (m *shardStateMachine) applyTags(command record.Command) error {
	partition, _ := streams.PartitionOf(command) // VisitTags reports a malformed command.
	p := m.shard.broker.partitions.get(partition, m.shard)
	if _, err := m.loadPartition(p); err != nil || p.row.Dropped {
		return err
	}
	return streams.VisitTags(command.Body, m.batch.PutTag)
}

// advanceLogStart removes what lies before an offset.
func (m *shardStateMachine) advanceLogStart(e *replication.Committed, partition record.Partition, start record.Offset) error {
	p := m.shard.broker.partitions.get(partition, m.shard)
	a, err := m.loadPartition(p)
	if err != nil {
		return err
	}
	start = min(start, a.endOffset)
	if p.row.Dropped || p.row.Converted || start <= p.row.LogStart { // A conversion may overtake a deletion.
		return nil
	}
	floor, err := m.timestampFloor(p, start)
	if err == nil {
		err = m.forgetSlices(p, start)
	}
	if err != nil {
		return err
	}
	m.putRow(p, e.Index, func(r *layout.PartitionRow) { r.LogStart, r.TimestampFloor = start, floor })
	m.forgetAborted(p, start)
	m.batch.DropRunsBefore(m.shard.id, partition, start)
	if m.shard.broker.takesLetters(partition) {
		m.shard.eraser.OnUnknownChange(e.Index)
	}
	m.changedPartitions = append(m.changedPartitions, p)
	return nil
}

// timestampFloor returns the running maximum of timestamps at the run that holds start, or at the last one.
func (m *shardStateMachine) timestampFloor(p *partitionState, start record.Offset) (int64, error) {
	if start < p.applying.endOffset {
		runs, err := m.shard.broker.config.Index.Runs(p.id, start, 1, nil)
		if err != nil {
			return 0, fmt.Errorf("partition %d: %w", p.id, err)
		}
		if len(runs) > 0 {
			return runs[0].MaxTimestamp, nil
		}
	}
	return p.applying.maxTimestamp, nil
}

// dropPartition removes everything of a deleted partition. Its row stays, so that nothing is ever accepted again.
func (m *shardStateMachine) dropPartition(e *replication.Committed, partition record.Partition) error {
	p := m.shard.broker.partitions.get(partition, m.shard)
	a, err := m.loadPartition(p)
	if err != nil || p.row.Dropped {
		return err
	}
	if err := m.forgetSlices(p, math.MaxInt64); err != nil {
		return err
	}
	m.putRow(p, e.Index, func(r *layout.PartitionRow) { r.LogStart, r.Dropped = a.endOffset, true })
	m.batch.DropPartition(m.shard.id, partition)
	m.forgetAborted(p, math.MaxInt64)
	if err := errors.Join(m.keepErasures(p), m.forgetTruncations(p), m.forgetErasedRecords(p)); err != nil {
		return err
	}
	prefix := producers.AppendPartition(nil, partition)
	rows, scanError := m.shard.broker.config.Index.Scan(m.shard.id, prefix)
	for key := range rows {
		m.batch.Delete(m.shard.id, key)
		if k, ok := producers.ParseKey(key); ok {
			m.producers.Remove(k)
		}
	}
	if err := scanError(); err != nil {
		return fmt.Errorf("partition %d: %w", partition, err)
	}
	for i := range m.dirty {
		if d := &m.dirty[i]; d.key.Partition == partition {
			m.producers.Remove(d.key)
			d.state = nil
		}
	}
	m.changedPartitions = append(m.changedPartitions, p)
	return nil
}

// expireProducer forgets a producer that has not written since the leader saw it idle. Only the time of its last entry
// tells: which entries are applied together differs between replicas.
func (m *shardStateMachine) expireProducer(body []byte) error {
	key, last, err := producers.ParseExpire(body)
	if err != nil {
		return err
	}
	p, err := m.producers.Get(key)
	if err != nil || p.Empty() || p.Time != last || p.Transaction.Number != 0 {
		return err
	}
	*p = producers.State{ChangedBy: p.ChangedBy}
	m.markProducerDirty(key, p)
	return nil
}
