package meta

import (
	"maps"

	"github.com/stela-db/stela/log/record"
)

// Usage is what the data shards of a recovered node know about the metadata. They may be ahead of it.
type Usage struct {
	NextPartition   record.Partition   // above every partition number in use
	NextProducerID  int64              // above every producer id in use
	SkipProducerIDs int64              // how many more ids to leave unused
	Dropped         []record.Partition // whose topics were deleted
	Converted       []record.Partition // whose topics became event stores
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
	next := *m.view
	next.nextPartition = max(next.nextPartition, uint32(used.NextPartition))
	next.nextProducerID = max(next.nextProducerID, used.NextProducerID) + used.SkipProducerIDs
	changed([]byte{rowCounters}, next.appendCounters(nil))
	m.view = &next
	return nil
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
