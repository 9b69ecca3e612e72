package recovery

import (
	"iter"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// reconcileQueues moves each queue back to the end of a partition that ends before its position.
// The queue would otherwise take the next records, which get the lost offsets, for settled ones.
func (r *repair) reconcileQueues(batch *index.Batch, shard record.Shard) error {
	scan := func(prefix []byte) (iter.Seq2[[]byte, []byte], func() error) { return r.Index.Scan(shard, prefix) }
	stored, err := delivery.Summaries(scan)
	if err != nil {
		return err
	}
	starts := map[delivery.ID]meta.Start{}
	for _, state := range stored {
		starts[state.ID] = meta.Start{} // Its rows are deleted unless the metadata knows it.
	}
	for g := range r.view.GroupsWithDeleted() {
		for _, s := range g.Positions() {
			topic := r.view.TopicByID(s.Topic)
			for number := 0; topic != nil && number < len(topic.Partitions); number++ {
				if p := topic.Partitions[number]; p.Shard == shard {
					starts[delivery.ID{Partition: p.Partition, Group: g.Name}] = s.Start(int32(number))
				}
			}
		}
	}
	for id, start := range starts {
		if err := delivery.Repair(id, scan, start, r.ends[id.Partition], rowWriter(batch, shard)); err != nil {
			return err
		}
	}
	return nil
}
