package kafka

import (
	"cmp"
	"encoding/binary"
	"net"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// endpoint is the address of a broker for a client.
type endpoint struct {
	node int32
	host string
	port int32
	rack string
}

// endpoints returns the brokers that have a listener with the same name as the client's, sorted by node. It
// always includes this node, even before it has registered.
func (c *connection) endpoints() []endpoint {
	b := c.server.config.Broker
	view := b.View().Brokers()
	out := make([]endpoint, 0, len(view)+1)
	self := false
	for _, registered := range view {
		e := endpoint{node: registered.Node, rack: registered.Rack}
		found := false
		for _, l := range registered.Listeners {
			if l.Name == c.listener.Advertised.Name {
				e.host, e.port, found = l.Host, l.Port, true
			}
		}
		if registered.Node == b.Node() {
			e, found, self = c.self(e.rack), true, true
		}
		if found && e.host != "" {
			out = append(out, e)
		}
	}
	if !self {
		out = append(out, c.self(""))
		slices.SortFunc(out, func(a, b endpoint) int { return cmp.Compare(a.node, b.node) })
	}
	return out
}

// reachableEndpoints returns the endpoints of the brokers that can be reached, as Kafka does: tools connect
// to every broker that they are told of, and fail when one does not respond. It omits brokers that are not in
// this node's configuration. They belong to the cluster that its data came from, for example when a backup
// was restored on a single node, and clients must not be sent there.
func (c *connection) reachableEndpoints(replicas *broker.Replicas) []endpoint {
	absent := replicas.Unreachable()
	return slices.DeleteFunc(c.endpoints(), func(e endpoint) bool {
		return slices.Contains(absent, e.node) || !slices.Contains(replicas.Nodes(), e.node)
	})
}

// self returns this node's endpoint: the advertised address of the listener, or else the address to which the
// client has connected.
func (c *connection) self(rack string) endpoint {
	l := c.listener.Advertised
	if changed := c.server.readvertised.Load(); changed != nil && changed.Name == l.Name {
		l = *changed
	}
	if l.Host == "" {
		if host, _, err := net.SplitHostPort(c.conn.LocalAddr().String()); err == nil {
			l.Host = host
		}
	}
	return endpoint{node: c.server.config.Broker.Node(), host: l.Host, port: l.Port, rack: rack}
}

// endpoint returns the endpoint of a node; ok is false when the client has no way to reach it.
func (c *connection) endpoint(node int32) (e endpoint, ok bool) {
	for _, e := range c.endpoints() {
		if e.node == node {
			return e, true
		}
	}
	return endpoint{node: -1, port: -1}, false
}

// controller returns the broker to which clients send administrative requests: the leader of the metadata if
// the client can reach it, otherwise this node, which forwards them. It must be among the brokers, or kafkajs
// fails.
func (c *connection) controller(brokers []endpoint) int32 {
	controller := c.server.config.Broker.Controller()
	if slices.ContainsFunc(brokers, func(e endpoint) bool { return e.node == controller }) {
		return controller
	}
	return c.server.config.Broker.Node()
}

// partitionNumber returns the cluster-wide number of a topic's partition.
func partitionNumber(topic *meta.Topic, index int32) (record.Partition, bool) {
	if topic == nil || index < 0 || int(index) >= len(topic.Partitions) {
		return 0, false
	}
	return topic.Partitions[index].Partition, true
}

// currentLeaders adds the current leaders of partitions that this node does not lead to a response (KIP-951),
// so that clients need not ask for metadata first.
type currentLeaders struct {
	nodes []int32
}

// appendLeader ends a partition of a response with a tagged field that names its leader, or without tagged
// fields when the leader is unknown.
func (l *currentLeaders) appendLeader(out *responseWriter, c *connection, tag byte, topic string, index int32) {
	b := c.server.config.Broker
	number, ok := partitionNumber(b.View().TopicByName(topic), index)
	if !ok {
		out.emptyTags()
		return
	}
	node, epoch := b.Leader(number)
	if node < 0 || node == b.Node() {
		out.emptyTags()
		return
	}
	const size = 4 + 4 + 1
	out.bytes = append(out.bytes, 1, tag, size)
	out.int32(node)
	out.int32(epoch)
	out.emptyTags()
	if slices.Contains(l.nodes, node) {
		return
	}
	l.nodes = append(l.nodes, node)
}

// appendBrokers ends a response with a tagged field that has the endpoints of those leaders, or without
// tagged fields.
func (l *currentLeaders) appendBrokers(out *responseWriter, c *connection, tag byte) {
	if !out.flexible || len(l.nodes) == 0 {
		out.emptyTags()
		return
	}
	brokers := responseWriter{flexible: true}
	count := 0
	for _, node := range l.nodes {
		e, ok := c.endpoint(node)
		if !ok {
			continue
		}
		count++
		brokers.int32(e.node)
		brokers.string(e.host)
		brokers.int32(e.port)
		if e.rack == "" {
			brokers.nullableString(nil)
		} else {
			brokers.string(e.rack)
		}
		brokers.emptyTags()
	}
	length := responseWriter{flexible: true}
	length.arrayLength(count)
	out.bytes = append(out.bytes, 1, tag)
	out.bytes = binary.AppendUvarint(out.bytes, uint64(len(length.bytes)+len(brokers.bytes)))
	out.bytes = append(out.bytes, length.bytes...)
	out.bytes = append(out.bytes, brokers.bytes...)
}
