package simtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A movingGroup consumes in the source, and later in the target. It has no members most of the time,
// so that nothing but the link's own care keeps the link from rewinding it.
type movingGroup struct {
	name  string
	topic *linkedTopic
	reads int

	// A commit may have an unknown outcome, so the group must continue between these offsets.
	committed [mostPartitions]atomic.Int64
	processed [mostPartitions]int64
}

func (g *movingGroup) committedAt(partition int32) int64 { return g.committed[partition].Load() }

// consume joins the group, processes some records, commits and leaves.
func (g *movingGroup) consume(ctx context.Context, w *Workload, random *rand.Rand) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	return w.withKafka(func(c *kgo.Client) error {
		records := c.PollRecords(ctx, 1+random.IntN(30)).Records()
		for _, r := range records {
			if err := g.process(r); err != nil {
				return err
			}
		}
		if c.CommitRecords(ctx, records...) == nil {
			for _, r := range records {
				g.committed[r.Partition].Store(r.Offset + 1)
			}
		}
		return nil
	}, kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(g.topic.name), kgo.DisableAutoCommit(), kgo.SessionTimeout(10*time.Second),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), slowRetries())
}

func (g *movingGroup) process(r *kgo.Record) error {
	if committed := g.committedAt(r.Partition); r.Offset < committed {
		return fmt.Errorf("REPEATED: group %s got offset %d of partition %d after it had committed %d", g.name, r.Offset, r.Partition, committed)
	}
	committed, ordinary := g.topic.acknowledged()
	earlier := [][]*kgo.Record{ordinary}
	if !isOrdinary(r) || g.topic.complete.Load() { // A forced promotion leaves the source's last records behind.
		earlier = append(earlier, committed)
	}
	for _, records := range earlier {
		for _, e := range records {
			if e.Partition == r.Partition && e.Offset >= g.processed[r.Partition] && e.Offset < r.Offset {
				return fmt.Errorf("SKIPPED: group %s got offset %d of partition %d, but never %d", g.name, r.Offset, r.Partition, e.Offset)
			}
		}
	}
	g.processed[r.Partition] = max(g.processed[r.Partition], r.Offset+1)
	g.reads++
	return nil
}

func (g *movingGroup) consumeUpTo(ctx context.Context, w *Workload, random *rand.Rand, last *kgo.Record) error {
	for g.processed[last.Partition] <= last.Offset {
		if err := g.consume(ctx, w, random); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return fmt.Errorf("group %s stays at the offsets %v, and does not reach %d", g.name, g.processed, last.Offset)
		}
	}
	return nil
}
