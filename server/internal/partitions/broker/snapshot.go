package broker

import (
	"fmt"
	"io"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/snapshots"
)

var (
	_ replication.StateChecker = (*shardStateMachine)(nil)
	_ replication.Advancer     = (*shardStateMachine)(nil)
)

// restorable returns the shard's part of the index, for package snapshots.
func (m *shardStateMachine) restorable() snapshots.Shard {
	return snapshots.Shard{ID: m.shard.id, Index: m.shard.broker.config.Index, AcceptLoss: m.shard.broker.acceptsLoss, Commands: m.shard.sliceCommands}
}

// Snapshot implements replication.StateMachine.
func (m *shardStateMachine) Snapshot() (func(io.Writer) error, func(), error) {
	if m.failed != nil {
		return nil, nil, m.failed
	}
	return m.restorable().Snapshot(m.shard.broker.logger)
}

// Restore implements replication.StateMachine.
func (m *shardStateMachine) Restore(state io.Reader, at record.Index, entries snapshots.Entries) error {
	m.restoreLock <- struct{}{}
	m.restores.Or(1)
	defer func() {
		if !m.incomplete {
			m.restores.Add(1)
		}
		<-m.restoreLock
	}()
	err := m.restorable().Restore(state, at, entries, func() {
		m.incomplete = true
		m.invalidatePartitions()
	})
	if err != nil {
		return fmt.Errorf("shard %d: %w", m.shard.id, err)
	}
	m.invalidatePartitions() // A request may have loaded a partition during the rebuild.
	m.failed = nil
	err = m.load()
	m.incomplete = err != nil
	return err
}

// Advance implements replication.Advancer.
func (m *shardStateMachine) Advance(at record.Index) error {
	return m.updateIndex(func(b *index.Batch) { b.SetApplied(m.shard.id, at) })
}

// errRestoring makes a reader use another node.
var errRestoring = fmt.Errorf("this node is rebuilding its index: %w", apierr.ErrLeaderNotAvailable)

// readComplete calls read, and fails if a restore overlapped it. A partial index would make events
// look absent.
func (m *shardStateMachine) readComplete(read func() error) error {
	before := m.restores.Load()
	if before%2 == 1 {
		return errRestoring
	}
	err := read()
	if m.restores.Load() != before {
		return errRestoring
	}
	return err
}

func (m *shardStateMachine) invalidatePartitions() {
	for _, p := range m.shard.broker.partitions.inShard(m.shard) {
		p.invalidate()
	}
}

// IsStateComplete implements replication.StateChecker.
func (m *shardStateMachine) IsStateComplete(entries snapshots.Entries) (bool, error) {
	return m.restorable().IsComplete(entries)
}

// updateIndex applies one batch of changes.
func (m *shardStateMachine) updateIndex(change func(*index.Batch)) error {
	b := m.shard.broker.config.Index.NewBatch()
	defer b.Close()
	change(b)
	if err := b.Commit(); err != nil {
		return fmt.Errorf("shard %d: write index: %w", m.shard.id, err)
	}
	return nil
}
