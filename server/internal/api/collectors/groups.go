package collectors

import (
	"cmp"
	"context"
	"slices"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/group"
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
	offset    record.Offset // -1 for none
	lag       int64         // in records, at least 0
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
// sum is never too small. It modifies offsets.
func (g *groupCollector) topic(name, topic string, offsets []groupOffset) {
	if g.topics == 0 {
		g.topicsLeftOut++
		g.partitionsLeftOut += len(offsets)
		return
	}
	g.topics--
	var sum, most int64
	for _, c := range offsets {
		sum, most = sum+c.lag, max(most, c.lag)
	}
	g.emit(g.desc.groupLag, float64(sum), name, topic)
	g.emit(g.desc.groupLagMax, float64(most), name, topic)

	// As in kafka_exporter, the other series cover only the partitions with a committed offset.
	if offsets = slices.DeleteFunc(offsets, func(c groupOffset) bool { return c.offset < 0 }); len(offsets) == 0 {
		return
	}
	var lag, committed int64
	for _, c := range offsets {
		lag, committed = lag+c.lag, committed+int64(c.offset)
	}
	g.emit(g.desc.exporterLagSum, float64(lag), name, topic)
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

// groups emits the metrics of the groups that this node coordinates. For partitions that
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
	c.sortByUrgency(listing.Groups)
	for _, listed := range listing.Groups {
		if ctx.Err() != nil {
			gc.groupsLeftOut++
		} else if gc.allowGroup() {
			c.group(ctx, gc, listed.Group)
		}
	}
	gc.collectOmitted()
}

// sortByUrgency puts the groups with members first, and orders them and the others by their lag. The limits
// then leave out abandoned groups rather than stuck ones.
func (c *collector) sortByUrgency(groups []group.ListedGroup) {
	if len(groups) < 2 {
		return
	}
	ends := map[record.Partition]record.Offset{}
	for topic := range c.broker.View().Topics() {
		for number, p := range topic.Partitions {
			_, ends[p.Partition], _ = c.partitionOffsets(topic, int32(number))
		}
	}
	lags := make(map[string]record.Offset, len(groups))
	c.broker.EachCommittedOffset(func(name string, partition record.Partition, offset record.Offset, _ string) {
		lags[name] += max(0, ends[partition]-offset)
	})
	slices.SortFunc(groups, func(a, b group.ListedGroup) int {
		return cmp.Or(cmp.Compare(boolean(a.State == group.StateEmpty), boolean(b.State == group.StateEmpty)),
			cmp.Compare(lags[b.Group], lags[a.Group]), cmp.Compare(a.Group, b.Group))
	})
}

func (c *collector) group(ctx context.Context, gc *groupCollector, name string) {
	g, err := c.admin.Group(ctx, name)
	if err != nil {
		return
	}
	gc.emit(c.desc.groupMembers, float64(len(g.Members)), name)
	gc.emit(c.desc.exporterMembers, float64(len(g.Members)), name)
	gc.emit(c.desc.groupDisplayOnly, boolean(g.DisplayOnly), name)
	var offsets []groupOffset
	for i, p := range g.Partitions {
		offsets = append(offsets, groupOffset{partition: p.Partition, offset: p.Offset, lag: p.Lag()})
		if i+1 == len(g.Partitions) || g.Partitions[i+1].Topic != p.Topic {
			gc.topic(name, p.Topic, offsets)
			offsets = offsets[:0]
		}
	}
}
