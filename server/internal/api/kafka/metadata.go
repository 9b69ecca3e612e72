package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// Metadata (key 3), versions 0 to 13.
//
// Behaviour: returns the brokers that this node or a leader can reach, with their addresses for the listener
// through which the client is connected. The controller is always one of them. A missing topic is created if
// the request and the broker allow it; versions 0 to 3 always allow it. Internal topics exist as soon as a
// client asks for them. A partition without a leader has LEADER_NOT_AVAILABLE, even if it names a stand-in
// (see referral). A node that has not caught up lists no topics (see checkTopicList).
//
// The in-sync replicas are what the partition's leader has reported within the last second: the nodes that
// are connected to it and have caught up with it within the last ten seconds. Offline replicas are those that
// neither the leader nor this node can reach.
//
// A request with the tagged field history.Tag gets the cluster's present history in the same field.
//
// Versions: an empty list of topics means all in version 0, null does from 1 on; 9 is flexible; 10 returns
// topic ids, 12 accepts them; 13 adds an error code that
// tells clients to start again with their bootstrap servers (KIP-1102), which is never set.

// Bits of the authorized operations: all that exist, as there is no authorization.
const (
	clusterOperations = 1<<5 | 1<<7 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12
	topicOperations   = 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<8 | 1<<10 | 1<<11
	groupOperations   = 1<<3 | 1<<6 | 1<<8
)

// firstToForbidCreation is the first version whose requests say whether missing topics are created.
const firstToForbidCreation = 4

func metadata(r *request, in *kmsg.MetadataRequest) kmsg.Response {
	_ = r.awaitMetadata() // Without it, each missing topic has an error that clients retry.
	out := in.ResponseKind().(*kmsg.MetadataResponse)
	defer in.UnknownTags.Each(func(tag uint32, _ []byte) { // A node that has found a topic knows its history.
		if tag == history.Tag {
			out.UnknownTags.Set(tag, binary.BigEndian.AppendUint64(nil, uint64(r.broker().View().Lineage().Present())))
		}
	})
	replicas := r.broker().Replicas(r.ctx)
	brokers, standIn := r.metadataEndpoints(replicas, in.Topics)
	for _, e := range brokers {
		b := kmsg.NewMetadataResponseBroker()
		b.NodeID, b.Host, b.Port = e.node, e.host, e.port
		if e.rack != "" {
			b.Rack = new(e.rack)
		}
		out.Brokers = append(out.Brokers, b)
	}
	out.ControllerID = r.connection.controller(brokers)
	if id := r.broker().ClusterID(); id != "" {
		out.ClusterID = new(id)
	}
	if in.IncludeClusterAuthorizedOperations {
		out.AuthorizedOperations = clusterOperations
	}
	m := metadataResponse{request: r, in: in, brokers: brokers, replicas: replicas, standIn: standIn}
	if asksForAllTopics(in) {
		for topic := range r.allTopics() {
			if !m.reserve(topic.Name, len(topic.Partitions)) {
				return nil
			}
			out.Topics = append(out.Topics, m.topic(topic))
		}
		return out
	}
	type key struct {
		name string
		id   [16]byte
	}
	first := firstTime[key]()
	for i := range in.Topics {
		t := &in.Topics[i]
		if !first(key{stringOrEmpty(t.Topic), t.TopicID}) {
			continue
		}
		if out.Topics = append(out.Topics, m.requestedTopic(t)); r.responseMemory.err != nil {
			return nil
		}
	}
	return out
}

// allTopics returns the topics for a request that names none. As on Kafka, they include __consumer_offsets
// once there is a group, so this counts as a request for that topic.
func (r *request) allTopics() iter.Seq[*meta.Topic] {
	b := r.broker()
	if b.View().TopicByName(meta.OffsetsTopic) == nil && b.HasGroups() {
		ctx, cancel := context.WithTimeout(r.ctx, b.Stretch(metadataTimeout))
		defer cancel()
		_, _ = b.Metadata().AutoCreate(ctx, meta.OffsetsTopic) // The other topics can be listed without it.
	}
	return b.View().Topics()
}

type metadataResponse struct {
	request  *request
	in       *kmsg.MetadataRequest
	brokers  []endpoint
	replicas *broker.Replicas
	standIn  int32 // the node to name for partitions without a leader, or -1
}

// requestedTopic returns the response for one topic, which it may have to create.
func (m *metadataResponse) requestedTopic(in *kmsg.MetadataRequestTopic) kmsg.MetadataResponseTopic {
	b := m.request.broker()
	if in.TopicID != [16]byte{} {
		if topic := b.View().TopicByID(record.TopicID(in.TopicID)); topic != nil {
			return m.existingTopic(topic)
		}
		return m.errorTopic(in, b.Metadata().NotFoundError(meta.ErrUnknownTopicID))
	}
	if in.Topic == nil {
		return m.errorTopic(in, meta.ErrInvalidTopic)
	}
	topic, err := m.request.findTopic(*in.Topic, m.in.Version < firstToForbidCreation || m.in.AllowAutoTopicCreation)
	if err != nil {
		return m.errorTopic(in, err)
	}
	return m.existingTopic(topic)
}

// findTopic returns the topic of a name. A missing one is created if the request and the broker allow it; internal topics
// always are.
func (r *request) findTopic(name string, create bool) (*meta.Topic, error) {
	b := r.broker()
	if topic := b.View().TopicByName(name); topic != nil {
		return topic, nil
	}
	if err := meta.CheckTopicName(name); err != nil {
		return nil, err
	}
	if !create && !meta.IsInternal(name) {
		return nil, b.Metadata().NotFoundError(apierr.ErrUnknownTopicOrPartition)
	}
	topic, err := b.Metadata().AutoCreate(r.ctx, name)
	switch {
	case err == nil:
		if !meta.IsInternal(name) {
			r.autoCreated = append(r.autoCreated, name)
		}
	case errors.Is(err, apierr.ErrUnknownTopicOrPartition) || errors.Is(err, meta.ErrInvalidTopic):
	case errors.Is(err, apierr.ErrNotController) || errors.Is(err, apierr.ErrTimedOut) || errors.Is(err, apierr.ErrShuttingDown):
		err = apierr.ErrLeaderNotAvailable // clients retry
	default:
		r.connection.server.clientLog.warn("kafka: topic was not created", "topic", name, "error", err)
	}
	return topic, err
}

func (m *metadataResponse) errorTopic(in *kmsg.MetadataRequestTopic, err error) kmsg.MetadataResponseTopic {
	t := kmsg.NewMetadataResponseTopic()
	t.ErrorCode = m.request.code(err)
	t.Topic, t.TopicID, t.IsInternal = in.Topic, in.TopicID, meta.IsInternal(stringOrEmpty(in.Topic))
	const nullTopicVersion = 12
	if t.Topic == nil && m.in.Version < nullTopicVersion {
		t.Topic = new("")
	}
	t.Partitions = []kmsg.MetadataResponseTopicPartition{}
	return t
}

// existingTopic returns the response for topic, or an empty one when there is no memory for it.
func (m *metadataResponse) existingTopic(topic *meta.Topic) kmsg.MetadataResponseTopic {
	if !m.reserve(topic.Name, len(topic.Partitions)) {
		return kmsg.MetadataResponseTopic{}
	}
	return m.topic(topic)
}

// reserve reserves memory for the response about a topic and so many of its partitions.
func (m *metadataResponse) reserve(topic string, partitions int) bool {
	const perPartition, perNode = 40, 12
	return m.request.reserveResponse(len(topic) + partitions*(structBytes+perPartition+len(m.brokers)*perNode)/2)
}

func (m *metadataResponse) topic(topic *meta.Topic) kmsg.MetadataResponseTopic {
	t := kmsg.NewMetadataResponseTopic()
	t.Topic, t.TopicID, t.IsInternal = new(topic.Name), topic.ID, meta.IsInternal(topic.Name)
	if m.in.IncludeTopicAuthorizedOperations {
		t.AuthorizedOperations = topicOperations
	}
	b := m.request.broker()
	t.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(topic.Partitions))
	for i := range topic.Partitions {
		p := &t.Partitions[i]
		p.Default()
		number := topic.Partitions[i].Partition
		p.Partition = int32(i)
		p.Leader, p.LeaderEpoch = b.Leader(number)
		p.Replicas = m.replicas.Assignment(topic.Partitions[i].Shard)
		p.ISR = m.replicas.InSync(topic.Partitions[i].Shard)
		p.OfflineReplicas = m.replicas.Offline(topic.Partitions[i].Shard)
		if !m.reachable(p.Leader) {
			p.Leader = m.standIn
			p.ErrorCode = m.request.code(apierr.ErrLeaderNotAvailable)
		}
	}
	return t
}

// reachable reports whether the response has an address for a node.
func (m *metadataResponse) reachable(node int32) bool {
	return slices.ContainsFunc(m.brokers, func(e endpoint) bool { return e.node == node })
}
