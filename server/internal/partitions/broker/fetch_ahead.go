package broker

import (
	"math"
	"slices"
)

const (
	// firstWindowBytes is how much of a cold disk a consumer waits for before it gets its first records.
	firstWindowBytes = 1 << 20
	// windowGrowth is the ratio of each further response to the one before it, up to the consumer's own limits.
	windowGrowth = 4
)

// A ReadAhead lets the disk work on a consumer's next response while the consumer is busy with the last one. It
// begins when a fetch wants scattered runs that the page cache lacks, and ends when the consumer has caught up.
// The first responses are short, because nothing hides the wait for the first one.
//
// It holds no batches and only advises the kernel, so the next fetch skips none of its lookups and checks.
// The zero value is ready to use, for one fetch at a time.
type ReadAhead struct {
	window int          // bounds the scattered runs of a response, in bytes; 0 while there is no reading ahead
	next   FetchRequest // what the consumer will probably ask for; it has no partitions unless Load has work
}

// Load starts to load the response that follows the last one. It is called once that one is sent, and does
// not wait for the data.
func (a *ReadAhead) Load(b *Broker) {
	if len(a.next.Partitions) == 0 {
		return
	}
	f := fetchPass{broker: b, committed: a.next.Committed}
	b.releasePlan(f.plan(&a.next))
	a.next = FetchRequest{}
}

// expect notes where a response leaves the consumer.
func (a *ReadAhead) expect(request *FetchRequest, result *FetchResult) {
	if a == nil || a.window == 0 {
		return
	}
	a.window = min(a.window*windowGrowth, max(request.MaxBytes, firstWindowBytes))
	a.next = FetchRequest{MaxBytes: request.MaxBytes, Committed: request.Committed, Ahead: a, Partitions: slices.Clone(request.Partitions)}
	for i := range result.Partitions {
		p := &a.next.Partitions[i]
		p.Offset = max(p.Offset, result.Partitions[i].Next)
	}
}

// windowShare returns how many bytes of scattered runs each partition of a plan may have in the response. It
// also begins and ends the consumer's reading ahead.
func (f *fetchPass) windowShare(plan *fetchPlan, request *FetchRequest) int {
	a, scattered := request.Ahead, 0
	var sample *plannedPartition
	for i := range plan.partitions {
		if p := &plan.partitions[i]; p.method == readRuns && len(p.runs) > 0 && f.isOnDisk(p.runs[0].Position) {
			scattered, sample = scattered+1, p
		}
	}
	switch {
	case a == nil:
	case scattered == 0 || f.broker.catchUpRate() > 0: // The limit would not count what is loaded ahead.
		a.window = 0
	case a.window > 0 || request.Partitions[sample.at].Partition.state.shard.entries.NeedsDisk(&sample.runs[0]):
		a.window = max(a.window, firstWindowBytes, request.MinBytes)
		return max(1, a.window/scattered)
	}
	return math.MaxInt
}
