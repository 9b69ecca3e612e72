package controller

import (
	"errors"
	"fmt"
	"io"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
)

// A stateMachine applies the entries of shard 0 to the controller's state and to the index. Replication calls its methods one
// at a time.
type stateMachine struct {
	controller *Controller
	applied    record.Index
	failed     error // nothing is applied any more
}

// StateMachine returns the state machine of shard 0, with what the index holds.
func (c *Controller) StateMachine() (replication.StateMachine, error) {
	m := &stateMachine{controller: c}
	if err := m.load(); err != nil {
		return nil, err
	}
	return m, nil
}

// load replaces the state by what the index holds. Readers see either the old or the new state.
func (m *stateMachine) load() error {
	state := m.controller.newMachine()
	db := m.controller.config.Index
	applied, err := db.Applied(record.Metadata)
	if err != nil {
		return fmt.Errorf("metadata: read applied index: %w", err)
	}
	rows, scanError := db.Scan(record.Metadata, nil)
	for key, value := range rows {
		if err := state.Load(key, value); err != nil {
			return fmt.Errorf("metadata: %w", err)
		}
	}
	if err := scanError(); err != nil {
		return fmt.Errorf("metadata: read rows: %w", err)
	}
	m.applied = applied
	m.controller.mu.Lock()
	m.controller.state = state
	m.controller.mu.Unlock()
	m.controller.publish()
	return nil
}

// Applied implements replication.StateMachine.
func (m *stateMachine) Applied() record.Index { return m.applied }

// BecomeLeader implements replication.StateMachine.
func (m *stateMachine) BecomeLeader(term record.Term) {
	m.controller.mu.Lock()
	defer m.controller.mu.Unlock()
	m.controller.leading, m.controller.term = true, term
	m.controller.notifyWatchers()
}

// BecomeFollower implements replication.StateMachine.
func (m *stateMachine) BecomeFollower() {
	m.controller.mu.Lock()
	defer m.controller.mu.Unlock()
	m.controller.leading = false
	m.controller.notifyWatchers()
}

// Apply implements replication.StateMachine.
func (m *stateMachine) Apply(entries []replication.Committed) []error {
	outcomes := make([]error, len(entries))
	changed := false
	if m.failed == nil {
		m.failed = m.apply(entries, outcomes, &changed)
		if m.failed != nil {
			m.controller.config.Fatal(m.failed)
		}
	}
	if m.failed != nil {
		for i := range outcomes {
			outcomes[i] = m.failed
		}
		return outcomes
	}
	if changed {
		m.controller.publish()
		m.controller.config.OnChange()
	}
	m.controller.config.Log.Shard(record.Metadata).SetApplied(m.applied)
	return outcomes
}

// apply applies entries to the state and the index. After an error this replica cannot go on.
func (m *stateMachine) apply(entries []replication.Committed, outcomes []error, changed *bool) error {
	batch := m.controller.config.Index.NewBatch()
	defer batch.Close()
	put := func(key, value []byte) {
		if value == nil {
			batch.Delete(record.Metadata, key)
			return
		}
		batch.Put(record.Metadata, key, value)
	}
	for i := range entries {
		e := &entries[i]
		m.applied = e.Index
		if e.Tail == nil { // Raft's own
			continue
		}
		footer, err := record.ParseFooter(e.Tail)
		if err != nil {
			return fmt.Errorf("metadata entry %d: %w", e.Index, err)
		}
		if footer.Term != e.Term {
			outcomes[i] = replication.ErrSkipped
			continue
		}
		for command := range footer.Commands() {
			if command.Kind != kinds.CommandMetadata {
				return fmt.Errorf("metadata entry %d: unknown command kind %d, written by a newer release", e.Index, command.Kind)
			}
			m.controller.mu.Lock() // not over the commit below, which may wait for the disk
			err := m.controller.state.Replay(command.Body, put)
			m.controller.mu.Unlock()
			if err != nil {
				return fmt.Errorf("metadata entry %d: %w", e.Index, err)
			}
			*changed = true
		}
	}
	batch.SetApplied(record.Metadata, m.applied)
	if err := batch.Commit(); err != nil {
		return fmt.Errorf("metadata: write index: %w", err)
	}
	return nil
}

// Snapshot implements replication.StateMachine. The state is the shard's rows of the index.
func (m *stateMachine) Snapshot() (write func(io.Writer) error, release func(), err error) {
	view, err := m.controller.config.Index.Snapshot()
	if err != nil {
		return nil, nil, fmt.Errorf("metadata: %w", err)
	}
	write = func(w io.Writer) error {
		if err := view.Export(record.Metadata, w); err != nil {
			return fmt.Errorf("metadata: write snapshot: %w", err)
		}
		if err := m.controller.config.Index.Flush(); err != nil {
			return fmt.Errorf("metadata: flush index: %w", err)
		}
		return nil
	}
	release = func() {
		if err := view.Close(); err != nil {
			m.controller.config.Logger.Error("cannot close index snapshot", "shard", record.Metadata, "error", err)
		}
	}
	return write, release, nil
}

// Restore implements replication.StateMachine.
func (m *stateMachine) Restore(state io.Reader, at record.Index, _ func(visit func(replication.Committed) error) error) error {
	db := m.controller.config.Index
	if err := db.Import(record.Metadata, state); err != nil {
		return fmt.Errorf("metadata: restore: %w", err)
	}
	batch := db.NewBatch()
	batch.SetApplied(record.Metadata, at)
	err := errors.Join(batch.Commit(), db.Flush())
	batch.Close()
	if err != nil {
		return fmt.Errorf("metadata: restore: %w", err)
	}
	if err := m.load(); err != nil {
		return err
	}
	m.controller.config.Log.Shard(record.Metadata).SetApplied(at)
	m.controller.config.OnChange()
	return nil
}
