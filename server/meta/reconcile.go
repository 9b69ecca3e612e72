package meta

import "github.com/stela-db/stela/log/record"

// Usage is what the data shards of a recovered node know about the metadata. They may be ahead of it.
type Usage struct {
	NextPartition   record.Partition   // above every partition number in use
	NextProducerID  int64              // above every producer id in use
	SkipProducerIDs int64              // how many more ids to leave unused
	Dropped         []record.Partition // whose topics were deleted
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
	next := *m.view
	next.nextPartition = max(next.nextPartition, uint32(used.NextPartition))
	next.nextProducerID = max(next.nextProducerID, used.NextProducerID) + used.SkipProducerIDs
	changed([]byte{rowCounters}, next.appendCounters(nil))
	m.view = &next
	return nil
}
