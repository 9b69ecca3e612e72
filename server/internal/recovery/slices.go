package recovery

import (
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// dropLostSlices leaves gaps in the place of a shard's lost slices, which truncateLost then reports.
//
// It also forgets the shard's marks. Those in the tier then count as another cluster's, so nothing is deleted
// there until the operator adopts the tier: the directory may be a copy, and a slice without a row may hold
// the only copy of lost records.
func (r *repair) dropLostSlices(shard record.Shard) error {
	lost := map[record.Partition]map[record.Offset]bool{}
	for _, s := range r.LostSlices[shard] {
		if r.Intact = false; lost[s.Partition] == nil {
			lost[s.Partition] = map[record.Offset]bool{}
		}
		lost[s.Partition][s.Last] = true
	}
	return r.update(func(batch *index.Batch) error {
		batch.Delete(shard, []byte{kinds.RowTierMarks})
		for partition, lasts := range lost {
			if err := r.dropSlices(batch, shard, partition, lasts); err != nil {
				return err
			}
		}
		return nil
	})
}

// dropSlices removes the slices that end at some offsets. After the last one that stays, the records count
// again that the log still has.
func (r *repair) dropSlices(batch *index.Batch, shard record.Shard, partition record.Partition, lasts map[record.Offset]bool) error {
	row, err := layout.ReadPartitionRow(r.Index, shard, partition)
	if err != nil {
		return err
	}
	row.Rewritten, row.ColdEnd = true, 0
	err = layout.EachSlice(r.Index, shard, layout.SlicePrefix(partition), func(s *layout.Slice) error {
		if run := s.Run(); lasts[s.Last] {
			batch.Delete(shard, layout.SliceKey(&run))
		} else {
			row.ColdEnd = s.Last + 1
		}
		return nil
	})
	batch.Put(shard, layout.PartitionKey(partition), row.Append(nil))
	return err
}
