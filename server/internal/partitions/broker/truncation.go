package broker

import (
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// applyTruncation moves the start of a stream. The versions below it stay in the index, so that
// retries of old appends are still recognized.
func (m *shardStateMachine) applyTruncation(e *replication.Committed, body []byte) error {
	t, err := layout.ParseTruncation(body)
	if err != nil {
		return err
	}
	p := m.shard.broker.partitions.get(t.Partition, m.shard)
	if _, err := m.loadPartition(p); err != nil || p.row.Dropped {
		return err
	}
	key := layout.StreamStartKey(t.Partition, t.Key)
	start, inBatch := m.streamStarts[string(key)]
	if !inBatch {
		if start, err = p.streamStart(t.Key); err != nil {
			return err
		}
	}
	if m.streamStarts == nil {
		m.streamStarts = map[string]layout.StreamStart{}
	}
	if t.Erase && t.Before > start.Erased {
		if err := m.requestErasure(e, &t, start.Erased); err != nil {
			return err
		}
	}
	start = start.After(&t)
	m.streamStarts[string(key)] = start
	m.batch.Put(m.shard.id, key, start.Append(nil))
	if floor := p.row.TimestampFloor; !p.row.Truncated {
		m.putRow(p, e.Index, func(row *layout.PartitionRow) { row.TimestampFloor, row.Truncated = floor, true })
	}
	return nil
}

// forgetTruncations removes the starts of a dropped partition's streams.
func (m *shardStateMachine) forgetTruncations(p *partitionState) error {
	if !p.row.Truncated {
		return nil
	}
	rows, scanError := m.shard.broker.config.Index.Scan(m.shard.id, layout.StreamStartKey(p.id, nil))
	for key := range rows {
		m.batch.Delete(m.shard.id, key)
	}
	return scanError()
}

// streamStart returns where a stream begins. A partition without truncations needs no lookup.
func (p *partitionState) streamStart(key []byte) (start layout.StreamStart, err error) {
	p.mu.Lock()
	err = p.load()
	truncated := p.row.Truncated
	p.mu.Unlock()
	if err != nil || !truncated {
		return start, err
	}
	if start, err = layout.ReadStreamStart(p.shard.broker.config.Index, p.shard.id, p.id, key); err != nil {
		return start, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	return start, nil
}
