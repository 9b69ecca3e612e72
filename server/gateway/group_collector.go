package gateway

import (
	"context"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/group"
)

// Clients can create any number of groups, and a topic may have thousands of partitions. Above these numbers
// a node omits series, and reports how many.
const (
	maxGroups          = 2_000  // with metrics about their members
	maxGroupTopics     = 5_000  // pairs of a group and a topic with metrics about their lag
	maxGroupPartitions = 20_000 // of these pairs together, with metrics for each partition
)

// A groupCollector emits the metrics of groups within the limits above.
type groupCollector struct {
	emit                                            metrics.Emit
	desc                                            *metricDescs
	groups, topics, partitions                      int // that may still be emitted
	groupsLeftOut, topicsLeftOut, partitionsLeftOut int
}

// A groupOffset is the committed offset of a group in a partition.
type groupOffset struct {
	partition int32
	offset    record.Offset
	lag       int64 // in records, at least 0
}

func newGroupCollector(emit metrics.Emit, desc *metricDescs) *groupCollector {
	return &groupCollector{emit: emit, desc: desc, groups: maxGroups, topics: maxGroupTopics, partitions: maxGroupPartitions}
}

// allowGroup reports whether another group is within the limit, and counts it.
func (g *groupCollector) allowGroup() bool {
	if g.groups == 0 {
		g.groupsLeftOut++
		return false
	}
	g.groups--
	return true
}

// topic emits the lag of a group in a topic. It emits metrics for all partitions or for none, so that their
// sum is never too small.
func (g *groupCollector) topic(name, topic string, offsets []groupOffset) {
	if g.topics == 0 {
		g.topicsLeftOut++
		g.partitionsLeftOut += len(offsets)
		return
	}
	g.topics--
	var sum, most, committed int64
	for _, c := range offsets {
		sum, most, committed = sum+c.lag, max(most, c.lag), committed+int64(c.offset)
	}
	g.emit(g.desc.groupLag, float64(sum), name, topic)
	g.emit(g.desc.groupLagMax, float64(most), name, topic)
	g.emit(g.desc.exporterLagSum, float64(sum), name, topic)
	g.emit(g.desc.exporterOffsetSum, float64(committed), name, topic)
	if len(offsets) > g.partitions {
		g.partitionsLeftOut += len(offsets)
		return
	}
	g.partitions -= len(offsets)
	for _, c := range offsets {
		partition := number(c.partition)
		g.emit(g.desc.groupCommitted, float64(c.offset), name, topic, partition)
		g.emit(g.desc.exporterGroupOffset, float64(c.offset), name, topic, partition)
		g.emit(g.desc.exporterGroupLag, float64(c.lag), name, topic, partition)
	}
}

// collectOmitted emits how much was omitted.
func (g *groupCollector) collectOmitted() {
	g.emit(g.desc.groupLeftOut, float64(g.groupsLeftOut), "group")
	g.emit(g.desc.groupLeftOut, float64(g.topicsLeftOut), "topic")
	g.emit(g.desc.groupLeftOut, float64(g.partitionsLeftOut), "partition")
}

// groups emits the metrics of the groups that this node coordinates, ordered by name. For partitions that
// other nodes lead, the lag is relative to the high watermark that this node knows.
func (c *collector) groups(emit metrics.Emit) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	response, _ := c.broker.Group(ctx, "", &group.List{}) // An election in another shard does not hide these groups.
	listing, ok := response.(*group.ListResult)
	if !ok || listing == nil {
		return
	}
	gc := newGroupCollector(emit, &c.desc)
	for _, listed := range listing.Groups {
		if ctx.Err() != nil {
			return
		}
		if gc.allowGroup() {
			c.group(ctx, gc, listed.Group)
		}
	}
	gc.collectOmitted()
}

func (c *collector) group(ctx context.Context, gc *groupCollector, name string) {
	if response, err := c.broker.Group(ctx, name, &group.Describe{Group: name}); err == nil {
		if description, ok := response.(*group.DescribeResult); ok && description != nil {
			gc.emit(c.desc.groupMembers, float64(len(description.Members)), name)
			gc.emit(c.desc.exporterMembers, float64(len(description.Members)), name)
		}
	}
	response, err := c.broker.Group(ctx, name, &group.OffsetFetch{Group: name, All: true})
	offsets, ok := response.(*group.FetchResult)
	if err != nil || !ok || offsets == nil {
		return
	}
	for _, topic := range offsets.Topics {
		known := c.broker.View().TopicByName(topic.Name)
		if known == nil {
			continue
		}
		var all []groupOffset
		for _, p := range topic.Partitions {
			if start, next, ok := c.partitionOffsets(known, p.Index); ok && p.Offset >= 0 {
				all = append(all, groupOffset{partition: p.Index, offset: p.Offset, lag: max(0, int64(next-max(p.Offset, start)))})
			}
		}
		if len(all) > 0 {
			gc.topic(name, topic.Name, all)
		}
	}
}
