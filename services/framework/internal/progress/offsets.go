package progress

import (
	"cmp"
	"iter"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// Compare orders records by topic, partition and offset.
func Compare(a, b state.RecordPosition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
}

// Contains searches a list that is sorted by Compare.
func Contains(sorted []state.RecordPosition, p state.RecordPosition) bool {
	_, found := slices.BinarySearchFunc(sorted, p, Compare)
	return found
}

// IsBelow reports whether the offsets have passed a record.
func IsBelow(p state.RecordPosition, offsets client.Offsets) bool {
	return p.Offset < offsets.Offset(p.Topic, p.Partition)
}

// Min returns the lower of the two offsets, for each partition of a.
func Min(a, b client.Offsets) client.Offsets {
	return Combine(a, b, func(a, b int64) int64 { return min(a, b) })
}

// Max returns the higher of the two offsets, for each partition of a.
func Max(a, b client.Offsets) client.Offsets {
	return Combine(a, b, func(a, b int64) int64 { return max(a, b) })
}

// Combine returns pick of the two offsets, for each partition of a.
func Combine(a, b client.Offsets, pick func(a, b int64) int64) client.Offsets {
	result := a.Clone()
	for topic, offsets := range result {
		for i := range offsets {
			offsets[i] = pick(offsets[i], b.Offset(topic, int32(i)))
		}
	}
	return result
}

// PartitionRuns yields the longest runs of records that are in one partition.
func PartitionRuns(records []client.Record) iter.Seq[[]client.Record] {
	return func(yield func([]client.Record) bool) {
		var n int
		for rest := records; len(rest) > 0; rest = rest[n:] {
			for n = 1; n < len(rest) && rest[n].Partition == rest[0].Partition && rest[n].Topic == rest[0].Topic; {
				n++
			}
			if !yield(rest[:n:n]) {
				return
			}
		}
	}
}
