package broker

import (
	"slices"

	"github.com/stela-db/stela/log/record"
)

// avoidLostMarkers keeps a response from spanning an abort marker that lies in a gap. The consumer would take
// that producer's later transactions for a part of the aborted one. It reports whether it has removed batches.
func (p *FetchedPartition) avoidLostMarkers() (shortened bool) {
	next, records := record.Offset(0), int64(0)
	for i, batches := range p.Batches {
		for rest := batches; len(rest) > 0; {
			batch, after, err := record.NextBatch(rest)
			if err != nil {
				return false
			}
			isLost := func(a AbortedTransaction) bool { return next <= a.Last && a.Last < batch.BaseOffset() }
			if next == 0 {
				p.Aborted = slices.DeleteFunc(p.Aborted, isLost)
			} else if next < batch.BaseOffset() && slices.ContainsFunc(p.Aborted, isLost) {
				p.Batches, p.Next, p.Records = p.Batches[:i], next, records
				if kept := len(batches) - len(rest); kept > 0 {
					p.Batches = append(p.Batches, batches[:kept])
				}
				return true
			}
			next, records, rest = batch.LastOffset()+1, records+int64(batch.RecordCount()), after
		}
	}
	return false
}
