package collectors

import (
	"cmp"
	"context"
	"math"
	"net"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/admin"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
)

// scrapeTimeout bounds how long a scrape waits for the coordinators of groups.
const scrapeTimeout = 2 * time.Second

// Register adds the metrics of a node and its cluster to a registry.
func Register(registry *metrics.Registry, b *broker.Broker, a *admin.Admin, queues *queue.Service, version string) {
	c := &collector{broker: b, admin: a, started: time.Now(), version: cmp.Or(version, "unknown"), desc: newMetricDescs()}
	registry.Observe(c.node)
	registry.Observe(c.cluster)
	registry.Observe(c.metadata)
	registry.Observe(c.partitions)
	registry.Observe(c.groups)
	registry.Observe(newQueueCollector(b, queues))
	registry.Observe(newTierCollector(b))
	registry.Observe(newHealthCollector(a))
}

// A collector emits metrics that it reads from the broker.
type collector struct {
	broker  *broker.Broker
	admin   *admin.Admin
	started time.Time
	version string
	desc    metricDescs
}

// node emits the metrics of this process and its replicas.
func (c *collector) node(emit metrics.Emit) {
	emit(c.desc.build, 1, c.version, runtime.Version())
	emit(c.desc.uptime, time.Since(c.started).Seconds())
	emit(c.desc.ready, boolean(c.broker.Ready() == nil))
	emit(c.desc.clockAhead, c.broker.ClockOffset().Seconds())
	status := c.broker.Status()
	for _, peer := range status.Peers {
		emit(c.desc.peerConnected, boolean(peer.Connected), number(peer.Node))
		if peer.Connected {
			emit(c.desc.peerRoundTrip, peer.RoundTrip.Seconds(), number(peer.Node))
		}
	}
	delays, _ := status.Delays()
	for node, delay := range delays {
		seconds := delay.Seconds()
		if delay == broker.UnknownDelay {
			seconds = math.Inf(1)
		}
		emit(c.desc.raftDelay, seconds, number(node))
	}
	for i := range status.Shards {
		shard := &status.Shards[i]
		id := number(shard.Shard)
		emit(c.desc.raftLeader, boolean(shard.Leader == status.Node), id)
		emit(c.desc.raftChanges, float64(shard.Changes), id)
		emit(c.desc.raftTerm, float64(shard.Term), id)
		emit(c.desc.raftCommit, float64(shard.Commit), id)
		emit(c.desc.raftApplied, float64(shard.Applied), id)
		for _, follower := range shard.Followers {
			emit(c.desc.raftLag, float64(follower.Lag), id, number(follower.Node))
		}
	}
}

// cluster emits the metrics of topics and brokers, if this node leads the metadata.
func (c *collector) cluster(emit metrics.Emit) {
	if c.broker.Controller() != c.broker.Node() {
		return
	}
	view := c.broker.View()
	emit(c.desc.brokers, float64(len(view.Brokers())))
	emit(c.desc.topics, float64(view.TopicCount()))
	emit(c.desc.level, float64(view.Level()))
	emit(c.desc.partitionCount, float64(view.PartitionCount()))
	unavailable := 0
	for topic := range view.Topics() {
		for _, info := range topic.Partitions {
			if leader, _ := c.broker.ShardLeader(info.Shard); leader < 0 {
				unavailable++
			}
		}
	}
	emit(c.desc.unavailable, float64(unavailable))
}

// speaksForCluster reports whether this node leads the metadata or, while none does, has the lowest
// number among the connected nodes.
func (c *collector) speaksForCluster() bool {
	if controller := c.broker.Controller(); controller >= 0 {
		return controller == c.broker.Node()
	}
	for _, peer := range c.broker.Status().Peers {
		if peer.Connected && peer.Node < c.broker.Node() {
			return false
		}
	}
	return true
}

// metadata emits kafka_exporter's series of brokers and topics. They must outlast
// the loss of the majority, because an alert on a missing series counts as resolved.
func (c *collector) metadata(emit metrics.Emit) {
	if !c.speaksForCluster() {
		return
	}
	view, replicas := c.broker.View(), c.broker.Replicas(context.Background())
	unreachable, listed := replicas.Unreachable(), 0
	for _, node := range view.Brokers() {
		if slices.Contains(unreachable, node.Node) || !slices.Contains(replicas.Nodes(), node.Node) {
			continue
		}
		address := ""
		if len(node.Listeners) > 0 {
			address = net.JoinHostPort(node.Listeners[0].Host, number(node.Listeners[0].Port))
		}
		emit(c.desc.exporterBrokerInfo, 1, number(node.Node), address)
		listed++
	}
	emit(c.desc.exporterBrokers, float64(listed))
	for topic := range view.Topics() {
		emit(c.desc.exporterPartitions, float64(len(topic.Partitions)), topic.Name)
	}
}

// partitions emits the metrics of the partitions that this node leads. The node that speaks for the
// cluster adds those without a leader.
func (c *collector) partitions(emit metrics.Emit) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	replicas := c.broker.Replicas(ctx)
	node, speaksForCluster := c.broker.Node(), c.speaksForCluster()
	for topic := range c.broker.View().Topics() {
		for i, info := range topic.Partitions {
			leader, _ := c.broker.ShardLeader(info.Shard)
			if leader != node && (leader >= 0 || !speaksForCluster) {
				continue
			}
			partition, all, inSync := strconv.Itoa(i), len(replicas.Nodes()), len(replicas.InSync(info.Shard))
			emit(c.desc.underReplicated, float64(all-inSync), topic.Name, partition)
			emit(c.desc.exporterLeader, float64(leader), topic.Name, partition)
			emit(c.desc.exporterPreferred, boolean(c.broker.PreferredLeader(info.Shard) == leader), topic.Name, partition)
			emit(c.desc.exporterReplicas, float64(all), topic.Name, partition)
			emit(c.desc.exporterInSync, float64(inSync), topic.Name, partition)
			emit(c.desc.exporterUnderReplicated, boolean(inSync < all), topic.Name, partition)
			if first, next, ok := c.partitionOffsets(topic, int32(i)); ok && leader == node {
				emit(c.desc.maxOffset, float64(next), topic.Name, partition)
				emit(c.desc.exporterCurrent, float64(next), topic.Name, partition)
				emit(c.desc.exporterOldest, float64(first), topic.Name, partition)
			}
		}
	}
}

// partitionOffsets returns the start and the end of a partition's log, if this node knows them.
func (c *collector) partitionOffsets(topic *meta.Topic, number int32) (first, next record.Offset, ok bool) {
	p, err := c.broker.Partition(topic.Name, number)
	if err != nil {
		return 0, 0, false
	}
	first, err = p.LogStart()
	if err != nil {
		return 0, 0, false
	}
	next, err = p.HighWatermark()
	return first, next, err == nil
}

func number[N ~int32 | ~uint8](n N) string { return strconv.FormatInt(int64(n), 10) }

// boolean returns the value of a metric that is 1 or 0.
func boolean(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
