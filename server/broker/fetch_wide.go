package broker

import (
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/server/meta"
)

// Each member of a group wants too little of the log to read all of it, but together they want most of it.
// Their runs lie side by side, so the first member reads whole extents, and the others find their runs in memory.

const (
	// neighbourWindow is how long a partition counts as being read after a fetch.
	neighbourWindow = 10 * time.Second
	// neighboursPerReader is how many of a topic's partitions are expected to be wanted for each one that is
	// being read. It bounds the waste if they are not.
	neighboursPerReader = 4
	// minWideFetchBytes tells a consumer that catches up from one that looks up a few records.
	minWideFetchBytes = 128 << 10
)

// keepWideReads is called for a fetch that wants little of the log. It leaves the extents only to the topics
// whose other partitions will probably want the rest.
func (f *fetchPass) keepWideReads(plan *fetchPlan, request *FetchRequest) {
	topicOf := func(p *plannedPartition) *meta.Topic { return request.Partitions[p.at].Partition.topic }
	for rest := plan.partitions; len(rest) > 0; {
		topic, now := topicOf(&rest[0]), time.Now()
		count, sparse, density := 0, 0, 0.0
		for ; count < len(rest) && topicOf(&rest[count]).ID == topic.ID; count++ {
			planned := &rest[count]
			requested := &request.Partitions[planned.at]
			p := requested.Partition.state
			if planned.density > 0 && min(requested.MaxBytes, request.MaxBytes) >= minWideFetchBytes && !p.shard.entries.IsRecent(planned.runs[0].Position) {
				p.readSparselyAt.Store(now.Unix())
				sparse, density = sparse+1, density+planned.density
			}
		}
		isWide := sparse > 0 && f.broker.isWorthReadingWidely(topic, density/float64(sparse), now)
		for i := range rest[:count] {
			if rest[i].isWide = isWide; !isWide {
				rest[i].method = readRuns
			}
		}
		rest = rest[count:]
	}
}

// isWorthReadingWidely reports whether several partitions of a topic are being read from the disk, and would
// fill much of the log together with their neighbours on this node. density is that of one partition.
func (b *Broker) isWorthReadingWidely(topic *meta.Topic, density float64, now time.Time) bool {
	if density*float64(len(topic.Partitions)) < log.DenseShare {
		return false
	}
	if b.catchUpRate() > 0 { // The limit would either miss the others' bytes, or make this reader wait for them.
		return false
	}
	since := now.Add(-neighbourWindow).Unix()
	served, read := 0, 0
	for _, info := range topic.Partitions {
		if p := b.partitions.find(info.Partition); p != nil && p.readSparselyAt.Load() >= since {
			served, read = served+1, read+1
		} else if s := b.shard(info.Shard); s != nil && (s.isLeading() || s.holdsLease()) {
			served++
		}
	}
	return read > 1 && density*float64(min(served, neighboursPerReader*read)) >= log.DenseShare && b.config.Log.CanReadWidely()
}
