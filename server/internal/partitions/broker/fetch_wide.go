package broker

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// Each member of a group wants too little of the log to read all of it, but together they want most of it.
// Their runs lie side by side, so the first member loads the whole log into the page cache, where the others
// find their runs.

const (
	// neighbourSeconds is how long a partition counts as being read after a fetch.
	neighbourSeconds = 10
	// neighboursPerReader is how many of a topic's partitions are expected to be wanted for each one that is
	// read outside a group. It bounds the waste if they are not.
	neighboursPerReader = 4
	// minWideFetchBytes tells a consumer that catches up from one that looks up a few records.
	minWideFetchBytes = 128 << 10
	// maxWideLoadBytes bounds what one fetch loads, because its own reads wait behind those. The small runs
	// of one response can span gigabytes.
	maxWideLoadBytes = 256 << 20
)

// sparseReads describes the fetches that want a partition's scattered runs from the disk. Times are in Unix seconds.
type sparseReads struct {
	lastAt         atomic.Int64
	start          atomic.Int64 // the position at which they began after a pause
	startedAt      atomic.Int64 // when they did so
	groupCheckedAt atomic.Int64
	byGroup        atomic.Bool // the result of that check
}

// loadWidely is called for a fetch that wants little of the log. It loads the log around the runs of each
// topic whose other partitions will probably want it.
func (f *fetchPass) loadWidely(plan *fetchPlan, request *FetchRequest) {
	now, budget := time.Now().Unix(), int64(maxWideLoadBytes)
	var sparse []*plannedPartition
	for i := range plan.partitions {
		planned := &plan.partitions[i]
		requested := &request.Partitions[planned.at]
		p := requested.Partition.state
		if planned.density > 0 && min(requested.MaxBytes, request.MaxBytes) >= minWideFetchBytes && !p.shard.entries.IsRecent(planned.runs[0].Position) {
			if now-p.sparseReads.lastAt.Swap(now) > neighbourSeconds {
				p.sparseReads.start.Store(int64(planned.runs[0].Position))
				p.sparseReads.startedAt.Store(now)
			}
			sparse = append(sparse, planned)
		}
	}
	partitionOf := func(p *plannedPartition) *FetchPartition { return &request.Partitions[p.at] }
	for len(sparse) > 0 {
		first, count := partitionOf(sparse[0]), 1
		for count < len(sparse) && partitionOf(sparse[count]).Partition.topic.ID == first.Partition.topic.ID {
			count++
		}
		if isWide, isAlone := f.broker.isWorthReadingWidely(first, sparse[0].diskCost(), count, now); isWide {
			for _, p := range sparse[:count] {
				from, to := p.runs[0].Position, p.runs[len(p.runs)-1].Position
				wanted := to
				if isAlone { // The other members will start about where this one did.
					wanted = record.Position(partitionOf(p).Partition.state.sparseReads.start.Load())
				}
				budget = f.broker.config.Log.LoadWidely(from, to, wanted, budget)
			}
		}
		sparse = sparse[count:]
	}
}

// diskCost estimates the disk's time for the partition's next runs, relative to that for all of the log around them.
func (p *plannedPartition) diskCost() float64 {
	var bytes int64
	for i := range p.runs {
		bytes += log.Footprint(&p.runs[i])
	}
	return p.density * (1 + log.ReadCostBytes*float64(len(p.runs))/float64(bytes))
}

// isWorthReadingWidely reports whether other readers will want a partition's neighbours on this node, and all their
// reads would cost the disk more than the whole log. The fetch itself reads own partitions of the topic, and is
// alone if no others are being read.
func (b *Broker) isWorthReadingWidely(requested *FetchPartition, cost float64, own int, now int64) (isWide, isAlone bool) {
	topic := requested.Partition.topic
	// A limit for catching up would either miss the others' bytes, or make this reader wait for them.
	if cost*float64(len(topic.Partitions)) < 1 || b.catchUpRate() > 0 {
		return false, false
	}
	served, read := map[record.Partition]*shard{}, 0
	for _, info := range topic.Partitions {
		if s := b.shard(info.Shard); s != nil && (s.isLeading() || s.holdsLease()) {
			served[info.Partition] = s
		}
		if p := b.partitions.find(info.Partition); p != nil && now-p.sparseReads.lastAt.Load() <= neighbourSeconds {
			read++
		}
	}
	needed := max(own+1, int(1/cost)+1)
	if len(served) < needed {
		return false, false
	}
	return read > 1 && cost*float64(neighboursPerReader*read) >= 1 || b.isReadByGroup(requested, served, needed, now), read <= own
}

// isReadByGroup reports whether a fetch may come from a group that is about as far behind in enough of the served
// partitions. A node that leads only some of them could not tell that from its fetches until several members have started.
func (b *Broker) isReadByGroup(requested *FetchPartition, served map[record.Partition]*shard, needed int, now int64) bool {
	p, reads := requested.Partition, &requested.Partition.state.sparseReads
	// The check visits all groups, so it runs once a second. But a new group's first fetch can arrive before this
	// replica has applied the group's assignment, and the member would read much of its partition in that second.
	isNew := now-reads.startedAt.Load() <= 1
	if reads.groupCheckedAt.Swap(now) != now || isNew && !reads.byGroup.Load() {
		ends := make(map[record.Partition]record.Offset, len(served))
		for id, s := range served {
			_, ends[id], _ = s.Offsets(id) // A deleted partition ends at -1, so no commit is behind.
		}
		reads.byGroup.Store(slices.ContainsFunc(b.dataShards(), func(s *shard) bool {
			if isNew {
				s.group.WatchCommits()
			}
			return s.coordinator.HasReader(p.topic.Name, p.state.id, requested.Offset, ends, needed)
		}))
	}
	return reads.byGroup.Load()
}
