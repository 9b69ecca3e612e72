package layout

import (
	"cmp"
	"slices"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// SegmentSums add up what the entries in one segment hold of each partition.
type SegmentSums map[record.Partition]*index.SegmentPartition

// Add adds the batches of an entry.
func (s SegmentSums) Add(footer record.Footer) {
	rewrite, rewrites := FindRewrite(footer)
	for i := range footer.BatchCount() {
		row := footer.Batch(i)
		sum := s[row.Partition]
		if sum == nil {
			sum = &index.SegmentPartition{Partition: row.Partition, MaxTimestamp: NoTimestamp}
			s[row.Partition] = sum
		}
		sum.NextOffset = max(sum.NextOffset, row.NextOffset())
		if rewrites {
			sum.NextOffset = max(sum.NextOffset, rewrite.Last+1)
		}
		sum.MaxTimestamp = max(sum.MaxTimestamp, row.MaxTimestamp)
		sum.Bytes += int64(row.Bytes)
	}
}

// List returns the sums in the form in which the index stores them.
func (s SegmentSums) List() []index.SegmentPartition {
	list := make([]index.SegmentPartition, 0, len(s))
	for _, sum := range s {
		list = append(list, *sum)
	}
	SortSums(list)
	return list
}

// SortSums sorts sums by partition.
func SortSums(sums []index.SegmentPartition) {
	slices.SortFunc(sums, func(a, b index.SegmentPartition) int { return cmp.Compare(a.Partition, b.Partition) })
}
