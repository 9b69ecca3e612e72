package cleaner

import (
	"slices"

	"github.com/stela-db/stela/log/record"
)

// endedTransactions are the aborted transactions of a partition that is compacted.
type endedTransactions struct {
	aborted map[int64][]Aborted // by producer, then by their first offsets
	markers map[record.Offset]struct{}
	firsts  []record.Offset // of all aborted transactions, sorted
}

func newEndedTransactions(aborted []Aborted) endedTransactions {
	t := endedTransactions{}
	if len(aborted) == 0 {
		return t
	}
	t.aborted, t.markers = map[int64][]Aborted{}, map[record.Offset]struct{}{}
	for _, a := range aborted {
		t.aborted[a.ProducerID] = append(t.aborted[a.ProducerID], a)
		t.markers[a.Last] = struct{}{}
		t.firsts = append(t.firsts, a.First)
	}
	return t
}

// isAborted reports whether a batch belongs to an aborted transaction.
func (t *endedTransactions) isAborted(batch record.Batch) bool {
	if !batch.IsTransactional() {
		return false
	}
	all := t.aborted[batch.ProducerID()]
	i, found := slices.BinarySearchFunc(all, batch.BaseOffset(), func(a Aborted, offset record.Offset) int { return int(min(max(a.First-offset, -1), 1)) })
	return found || i > 0 && batch.BaseOffset() <= all[i-1].Last
}

// needsMarker reports whether a marker stays. As long as consumers are told of an aborted transaction, they need its marker: without it, they
// would leave out whatever the producer has written since.
func (t *endedTransactions) needsMarker(offset record.Offset) bool {
	_, needed := t.markers[offset]
	return needed
}

// endBefore returns the last offset up to which a batch can be extended. Consumers compare the first offset of an aborted transaction with the
// last one of a batch: a batch that reached beyond it would count as a part of that transaction, or as its end.
func (t *endedTransactions) endBefore(last, wanted record.Offset) record.Offset {
	if i, _ := slices.BinarySearch(t.firsts, last+1); i < len(t.firsts) {
		return min(wanted, t.firsts[i]-1)
	}
	return wanted
}
