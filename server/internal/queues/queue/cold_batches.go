package queue

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// Workers take a few jobs at a time from any partition, but the tier delivers whole batches. If the next batches
// of all partitions do not fit into its cache, each is downloaded many times. So a queue opens only a few
// large cold batches at a time, and the next batch that it opens is that of a random partition.

const (
	// openBytes bounds the open batches among the partitions of one fetch.
	openBytes = 8 << 20
	// smallBatchBytes is the size up to which the tier's cache has room for a batch of each partition.
	smallBatchBytes = 64 << 10
	// usualBatchBytes is assumed until a queue has seen a cold batch. It is the limit of Kafka's producers.
	usualBatchBytes = 1 << 20
	// backlogLasts is how long a node remembers a cold backlog that no worker asks for.
	backlogLasts = 10 * time.Minute
)

type backlogKey struct {
	group string
	topic record.TopicID
}

// A coldBacklog is what a node knows about a queue's cold batches. coldBacklogs.mu guards it.
type coldBacklog struct {
	batchBytes int // about the largest of the recent batches; 0 before the first
	open       map[record.Partition]bool
	usedAt     time.Time
}

type coldBacklogs struct {
	mu  sync.Mutex // guards all
	all map[backlogKey]*coldBacklog
}

// get returns a backlog. The caller holds mu.
func (c *coldBacklogs) get(key backlogKey) *coldBacklog {
	b := c.all[key]
	if b == nil {
		maps.DeleteFunc(c.all, func(_ backlogKey, b *coldBacklog) bool { return time.Since(b.usedAt) > backlogLasts })
		b = &coldBacklog{open: map[record.Partition]bool{}}
		c.all[key] = b
	}
	b.usedAt = time.Now()
	return b
}

// A coldGate decides which cold batches one pass over a fetch's partitions may read.
type coldGate struct {
	backlogs   *coldBacklogs // nil if the reader may read all
	group      string
	partitions []*broker.Partition

	counted bool // opened is valid.
	opened  int  // of the partitions
	isCold  bool // The present partition's turn has met a cold record.
	refused bool // Some partition has to wait for a batch to be closed.
}

// admit reports whether the reader may read a cold batch, and whether it may read further ones with it.
func (g *coldGate) admit(p *broker.Partition, hasDelivered bool) (ok, readAhead bool) {
	if g.backlogs == nil {
		return true, true
	}
	g.backlogs.mu.Lock()
	defer g.backlogs.mu.Unlock()
	b := g.backlogs.get(backlogKey{g.group, p.Topic().ID})
	batchBytes := cmp.Or(b.batchBytes, usualBatchBytes)
	if g.isCold = true; batchBytes <= smallBatchBytes || batchBytes*len(g.partitions) <= openBytes {
		return true, true
	}
	if hasDelivered || b.open[p.ID()] {
		return !hasDelivered, false
	}
	for i := 0; !g.counted && i < len(g.partitions); i++ {
		if b.open[g.partitions[i].ID()] {
			g.opened++
		}
	}
	if g.counted = true; g.opened >= max(2, openBytes/batchBytes) {
		g.refused = true
		return false, false
	}
	b.open[p.ID()], g.opened = true, g.opened+1
	return true, false
}

// endTurn closes a partition's batch, unless it is loading or has more jobs. It reports whether a refused
// partition may now have its turn.
func (g *coldGate) endTurn(d *Delivered, isLoading bool) bool {
	if !d.Partition.Topic().Options.Tiered {
		return false
	}
	g.backlogs.mu.Lock()
	defer g.backlogs.mu.Unlock()
	b, wasCold := g.backlogs.all[backlogKey{g.group, d.Partition.Topic().ID}], g.isCold
	if g.isCold = false; b == nil {
		return false
	}
	staysOpen := isLoading || d.More
	if wasCold && d.Records > 0 {
		b.batchBytes = max(len(d.Batches[0]), b.batchBytes-b.batchBytes/32)
		staysOpen = d.Ranges[len(d.Ranges)-1].Last < d.Batches[0].LastOffset()
	}
	if staysOpen || !b.open[d.Partition.ID()] {
		return false
	}
	delete(b.open, d.Partition.ID())
	g.counted, g.opened = false, 0
	return g.refused
}
