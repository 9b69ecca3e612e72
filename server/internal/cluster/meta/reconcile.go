package meta

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
)

// Usage is what the data shards of a recovered node know about the metadata. They may be ahead of it.
type Usage struct {
	NextPartition   record.Partition   // above every partition number in use
	NextProducerID  int64              // above every producer id in use
	SkipProducerIDs int64              // how many more ids to leave unused
	Dropped         []record.Partition // whose topics were deleted
	Converted       []record.Partition // whose topics became event stores
	Tiered          []record.Partition // that have had slices

	Registry *members.Registry // replaces the registry of nodes, unless it is nil
	Restore  *Restore          // is recorded and pauses retention, unless it is nil
}

// Reconcile makes the metadata of a stopped node agree with its data shards, and calls changed as
// Replay does. Otherwise a new topic would inherit the records of a forgotten one, and the batches
// of a new producer would count as duplicates of another's. Partitions that the metadata has never
// known count as deleted afterwards.
func (m *StateMachine) Reconcile(used Usage, changed func(key, value []byte)) error {
	for _, partition := range used.Dropped {
		if topic, _ := m.view.Partition(partition); topic != nil {
			if err := m.Replay(append([]byte{recordDelete}, topic.ID[:]...), changed); err != nil {
				return err
			}
		}
	}
	for _, partition := range used.Converted {
		if topic, _ := m.view.Partition(partition); topic != nil && !topic.IsConverted() {
			if err := m.Replay(conversionRecord(topic), changed); err != nil {
				return err
			}
		}
	}
	if err := m.repeatTiering(used.Tiered, changed); err != nil {
		return err
	}
	if used.Registry != nil {
		if err := m.Replay(registryRecord(used.Registry), changed); err != nil {
			return err
		}
	}
	if used.Restore != nil {
		if err := m.Replay(m.view.pauseRetentionRecord(), changed); err != nil {
			return err
		}
	}
	next := *m.view
	if used.Restore != nil {
		next.restores = append(slices.Clip(next.restores), *used.Restore)
		changed([]byte{rowRestores}, appendRestores(nil, next.restores))
	}
	next.nextPartition = max(next.nextPartition, uint32(used.NextPartition))
	next.nextProducerID = max(next.nextProducerID, used.NextProducerID) + used.SkipProducerIDs
	changed([]byte{rowCounters}, next.appendCounters(nil))
	m.view = &next
	return nil
}

// repeatTiering makes the topics of partitions tiered again, or erasures would not delete their old slices.
func (m *StateMachine) repeatTiering(partitions []record.Partition, changed func(key, value []byte)) (err error) {
	for _, partition := range partitions {
		if topic, _ := m.view.Partition(partition); err == nil && topic != nil && !isTiered(topic.EffectiveConfigs()) {
			configs := map[string]string{}
			maps.Copy(configs, topic.Configs)
			configs[KeyRemoteStorage], configs[KeyCleanupPolicy] = "true", policyDelete
			err = m.Replay(topic.Marks.append(appendConfigs(append([]byte{recordConfigs}, topic.ID[:]...), configs)), changed)
		}
	}
	return err
}

// conversionRecord returns the record that repeats a topic's conversion to an event store. Without
// it, the converted partitions would reject every write, and the records of the others would expire.
func conversionRecord(topic *Topic) []byte {
	configs := map[string]string{}
	maps.Copy(configs, topic.Configs)
	configs[KeyEventStore], configs[KeyCleanupPolicy] = "true", policyDelete
	marks := topic.Marks | markConverted
	return marks.append(appendConfigs(append([]byte{recordConfigs}, topic.ID[:]...), withoutRetention(configs)))
}

// pauseRetentionRecord returns the record that keeps the records of an old backup from expiring at once.
func (v *View) pauseRetentionRecord() []byte {
	configs := map[string]string{}
	maps.Copy(configs, v.settings[allNodes])
	configs[KeyRetentionPaused] = "true"
	return v.settingMarks[allNodes].append(appendConfigs(binary.AppendVarint([]byte{recordSettings}, int64(allNodes)), configs))
}
