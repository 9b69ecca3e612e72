package broker

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/cleaner"
	"github.com/stela-db/stela/server/layout"
	"github.com/stela-db/stela/server/producers"
)

// A LostRange is what a partition has lost: the records From up to and without To.
type LostRange struct {
	Topic     string
	Partition int32
	From, To  record.Offset
}

// Recover takes the place of Start: it accepts what the data directory has lost, see replication.Node.Recover, and returns
// what that is. The broker must be closed then.
func Recover(b *Broker) (*replication.Recovery, []LostRange, error) {
	b.acceptsLoss = true
	found, err := b.config.Replication.Recover(b.newStateMachine)
	if err != nil {
		return nil, nil, fmt.Errorf("recover: %w", err)
	}
	var losses []LostRange
	for _, s := range b.dataShards() {
		for _, loss := range s.machine.lostRanges {
			topic, number := b.View().Partition(loss.partition)
			if topic != nil {
				losses = append(losses, LostRange{Topic: topic.Name, Partition: number, From: loss.from, To: loss.to})
			}
		}
	}
	return found, losses, nil
}

// hasGaps reports whether a partition that the sequencer has loaded lacks records before its newest ones.
func (s *shard) hasGaps(partition record.Partition) bool {
	p := s.broker.partitions.get(partition, s)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.row.HasGaps
}

// lostRange is a range of offsets of which the log has nothing any more.
type lostRange struct {
	partition record.Partition
	from, to  record.Offset
}

var _ replication.Truncater = (*shardStateMachine)(nil)

// TruncateLost implements replication.Truncater. A partition that has lost its newest records ends before them, and their
// offsets are assigned again. One that has lost all begins where it ended. One that was rewritten may have lost older records, too: it has
// a gap there, as have its streams, and is compacted again from its start.
func (m *shardStateMachine) TruncateLost(entries func(visit func(replication.Committed) error) error) error {
	retained, err := m.restorable().RetainedOffsets(entries)
	if err != nil {
		return err
	}
	db := m.shard.broker.config.Index
	rows, scanError := db.Scan(m.shard.id, []byte{kinds.RowPartition})
	batch := db.NewBatch()
	defer batch.Close()
	for key, value := range rows {
		id, ok := layout.ParsePartitionKey(key)
		row, err := layout.ParsePartitionRow(value)
		if err != nil {
			return err
		}
		last, _, err := db.LastRun(id)
		if err != nil {
			return err
		}
		next, end := max(row.HighWatermark, last.Last+1), row.LogStart
		kept, isKept := retained[id]
		if isKept {
			end = max(end, kept.Newest().Last+1)
		}
		if !ok || row.Dropped {
			continue
		}
		if isKept && row.Rewritten {
			from := row.LogStart
			for _, r := range kept {
				if r.First > from {
					m.lostRanges = append(m.lostRanges, lostRange{id, from, r.First})
					row.HasGaps = true
				}
				from = max(from, r.Last+1)
			}
			row.Compacted = cleaner.Compacted{}
			batch.Put(m.shard.id, layout.PartitionKey(id), row.Append(nil))
		}
		if end >= next {
			continue
		}
		m.lostRanges = append(m.lostRanges, lostRange{id, end, next})
		if row.HighWatermark = end; !isKept {
			row.LogStart, row.HighWatermark, row.TimestampFloor = next, next, max(row.TimestampFloor, last.MaxTimestamp)
		}
		batch.Put(m.shard.id, layout.PartitionKey(id), row.Append(nil))
		batch.DropEpochsFrom(id, row.HighWatermark)
		if row.Transactional {
			if err := m.truncateTransactions(batch, id, row.HighWatermark); err != nil {
				return err
			}
		}
	}
	if err := errors.Join(scanError(), batch.Commit()); err != nil {
		return fmt.Errorf("shard %d: drop lost entries: %w", m.shard.id, err)
	}
	return nil
}

// truncateTransactions forgets the transactions that began, or were aborted, with records from an offset on, since these offsets are assigned
// again. What is left of a transaction that has lost its end counts as committed.
func (m *shardStateMachine) truncateTransactions(batch *index.Batch, partition record.Partition, end record.Offset) error {
	db := m.shard.broker.config.Index
	rows, scanError := db.Scan(m.shard.id, producers.AppendPartition(nil, partition))
	for key, value := range rows {
		state, err := producers.ParseState(value)
		if err != nil {
			return fmt.Errorf("producer of partition %d: %w", partition, err)
		}
		if state.Transaction.Number != 0 && state.Transaction.First >= end {
			state.Transaction = producers.Transaction{}
			batch.Put(m.shard.id, key, state.Append(nil))
		}
	}
	if err := scanError(); err != nil {
		return err
	}
	rows, scanError = db.Scan(m.shard.id, binary.BigEndian.AppendUint32([]byte{kinds.RowAborted}, uint32(partition)))
	for key, value := range rows {
		chunk, err := parseAborted(value)
		if err != nil {
			return fmt.Errorf("partition %d: %w", partition, err)
		}
		var left []byte
		for i := range chunk {
			if chunk[i].Last < end {
				left = chunk[i].append(left)
			}
		}
		if len(left) == 0 {
			batch.Delete(m.shard.id, key)
		} else if len(left) < len(value) {
			batch.Put(m.shard.id, key, left)
		}
	}
	return scanError()
}
