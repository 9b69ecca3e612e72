package broker

import (
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// The feature level says which commands and rules all nodes of the cluster know (meta.Feature lists them). A replica stops
// when it is to apply a command that it does not know, so nobody may write one before the last node runs a release that
// knows it:
//
//   - The active controller asks all configured nodes. When all have answered, it writes the level that they share into the
//     metadata (server/internal/cluster/controller/feature_level.go).
//   - The leader of each data shard then writes the level into its own shard, as the first thing of its leadership where
//     that is still missing. All replicas switch to it at that entry.
//
// Code that writes a command above meta.FloorLevel asks shard.supports first; the state machine's new rules ask
// machine.supports, those of the metadata View.Supports. The sequencer proposes nothing before the floor.

// supports reports whether all replicas of the shard have a level with the feature: what is proposed from now on may use
// it.
func (s *shard) supports(f meta.Feature) bool { return s.machine.supports(f) }

// supports reports whether the entry that is being applied belongs to a level with the feature. It is the same on all
// replicas.
func (m *shardStateMachine) supports(f meta.Feature) bool { return m.level.Load() >= uint32(f) }

// canReachFloor reports whether the shard is at meta.FloorLevel, or its leader may raise it there.
func (s *shard) canReachFloor() bool {
	return max(s.machine.level.Load(), s.broker.controller.AgreedLevel()) >= meta.FloorLevel
}

// levelUpgradeItem returns the command that brings the shard to the agreed level, if it is not there yet.
func (s *shard) levelUpgradeItem() (sequencerItem, bool) {
	level := s.broker.controller.AgreedLevel()
	if level <= s.machine.level.Load() {
		return sequencerItem{}, false
	}
	// Its outcome does not matter: the next generation tries again.
	return sequencerItem{commands: layout.AppendLevel(nil, level), onCommit: func(error) {}}, true
}

// raiseLevel brings the shard to the agreed level when this node leads it. It does not block.
func (s *shard) raiseLevel() {
	if it, ok := s.levelUpgradeItem(); ok {
		s.propose(it.commands, it.onCommit)
	}
}

// applyLevel raises the level for the commands that follow. It never falls: leaders may have written one twice.
func (m *shardStateMachine) applyLevel(body []byte) error {
	level, err := layout.ParseLevel(body)
	if err != nil {
		return err
	}
	if err := meta.CheckLevel(uint64(level)); err != nil || level <= m.level.Load() {
		return err
	}
	m.batch.Put(m.shard.id, []byte{kinds.RowFeatureLevel}, body)
	m.level.Store(level)
	return nil
}

// loadLevel reads the shard's level from the index.
func (m *shardStateMachine) loadLevel() error {
	row, ok, err := m.shard.broker.config.Index.Get(m.shard.id, []byte{kinds.RowFeatureLevel})
	if err != nil {
		return fmt.Errorf("shard %d: read feature level: %w", m.shard.id, err)
	}
	if !ok {
		m.level.Store(0)
		return nil
	}
	level, err := layout.ParseLevel(row)
	if err == nil {
		err = meta.CheckLevel(uint64(level))
	}
	if err != nil {
		return fmt.Errorf("shard %d: %w", m.shard.id, err)
	}
	m.level.Store(level)
	return nil
}
