package link

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/log/record"
)

// A share group of the source becomes a queue in Stela. The link copies its position in each
// partition, which is the first unsettled offset, by the rules for a consumer group's offsets. Another Stela
// also reports which later records are settled, and that travels as the offset's metadata.

// fetchPositions asks for each share group by itself, so that one that is denied does not fail the others.
func (c *cluster) fetchPositions(ctx context.Context, names []string) map[string]group {
	var mu sync.Mutex // guards groups
	groups := map[string]group{}
	inParallel(names, func(name string) {
		positions, err := placed.QueuePositions(ctx, c.kafka, name)
		g := group{offsets: map[partitionName]commit{}, unsettled: map[partitionName]int64{}, furthest: map[partitionName]int64{}, used: map[partitionName]bool{}, err: err}
		for _, o := range positions {
			p := partitionName{o.Topic, o.Partition}
			if g.offsets[p] = (commit{offset: max(o.Start, 0)}); o.Progress != nil {
				g.setProgress(p, *o.Progress)
			} else if min(o.Start, o.Lag) >= 0 {
				g.unsettled[p] = o.Lag
			}
		}
		mu.Lock()
		defer mu.Unlock()
		groups[name] = g
	})
	return groups
}

// refinePositions takes a catalog whose offsets were listed before the groups were fetched.
//
// Kafka reports a share group's position from before its last acknowledgement, but counts the
// unsettled records exactly. If there are none, the group has reached the earlier end. Otherwise the
// count only limits how far it can have come.
//
// A partition without a position gets 0. A queue subscribes to whole topics, and Stela would start it
// at the end of such a partition.
func (c *cluster) refinePositions(ctx context.Context, groups map[string]group, earlier *catalog) {
	later := map[string]*topic{}
	for _, g := range groups {
		for p := range g.unsettled {
			if t := earlier.topics[p.topic]; t != nil && later[t.name] == nil {
				later[t.name] = &topic{name: t.name}
				for _, listed := range t.partitions {
					later[t.name].partitions = append(later[t.name].partitions, &partition{listed.location, unknown, unknown, unknown})
				}
			}
		}
	}
	c.listEnds(ctx, slices.Collect(maps.Values(later)))
	for _, g := range groups {
		if !g.isQueue() {
			continue
		}
		for _, name := range g.topics() {
			if t := earlier.topics[name]; t != nil {
				for _, p := range t.partitions {
					g.refinePosition(p, later[name].partition(p.number))
				}
			}
		}
	}
}

func (g group) refinePosition(earlier, later *partition) {
	p := earlier.partitionName
	position := g.offsets[p]
	if unsettled, known := g.unsettled[p]; known {
		if unsettled == 0 {
			position.offset = max(position.offset, earlier.stable)
		}
		if g.furthest[p] = later.end - unsettled; later.end == unknown {
			g.furthest[p] = math.MaxInt64
		}
	}
	g.offsets[p] = position
}

// offsetNear returns a group's offset in a partition. It prefers a known one, if the group may be there.
func (g group) offsetNear(p partitionName, known int64) int64 {
	if offset := g.offsets[p].offset; known < offset || known > g.furthest[p] {
		return offset
	}
	return known
}

// setPositions creates the queue if necessary.
func (c *cluster) setPositions(ctx context.Context, name string, positions kadm.Offsets) error {
	all := map[string]map[int32]record.Progress{}
	for topic, partitions := range positions {
		all[topic] = map[int32]record.Progress{}
		for number, o := range partitions {
			all[topic][number] = commit{o.At, o.Metadata}.progress()
		}
	}
	return placed.SetProgress(ctx, c.kafka, name, all)
}

// setProgress keeps a progress in the metadata of a commit, unless the offset says the same.
func (g group) setProgress(p partitionName, progress record.Progress) {
	if progress.Used {
		g.used[p], progress.Used = true, false
	}
	g.offsets[p] = commitOf(progress)
}

func commitOf(progress record.Progress) commit {
	if progress.First() == progress.End() && !progress.Redrives {
		return commit{offset: int64(progress.Cursor)}
	}
	return commit{int64(progress.First()), string(progress.Append(nil))}
}

// progress is for the commit of a queue.
func (c commit) progress() record.Progress {
	if progress, err := record.ParseProgress([]byte(c.metadata)); err == nil {
		return progress
	}
	return record.Progress{Cursor: record.Offset(c.offset)}
}

// within returns as much of a commit as fits a copy that ends at an offset.
func (g group) within(c commit, end int64) commit {
	if !g.isQueue() {
		return commit{min(c.offset, end), c.metadata}
	}
	if progress := c.progress(); int64(progress.End()) > end {
		return commitOf(record.Progress{Cursor: record.Offset(min(c.offset, end)), Redrives: progress.Redrives})
	}
	return c
}

// dropRedrives forgets a queue's position in its dead letters unless those are copied too.
func (g group) dropRedrives(topics *survey) {
	for p, c := range g.offsets {
		if g.isQueue() && topics.named[p.topic] == nil && c.progress().Redrives {
			delete(g.offsets, p)
		}
	}
}
