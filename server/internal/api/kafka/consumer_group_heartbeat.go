package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/security/access"
)

// ConsumerGroupHeartbeat (key 68), versions 0 to 1.
//
// Behaviour: joins a group of the newer protocol (KIP-848), keeps the session alive and leaves. The response tells the member its
// partitions when they have changed, or when the request has every field.
//
// Versions: 1 adds regular expressions for topics, and members choose their own id.

func consumerGroupHeartbeat(r *request, in *kmsg.ConsumerGroupHeartbeatRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	owned, ownsUnknown := partitionNumbers(r.broker().View(), in.Topics)
	heartbeat := &group.ConsumerHeartbeat{
		Group: in.Group, MemberID: in.MemberID, RequireMemberID: in.Version >= 1, Epoch: in.MemberEpoch,
		InstanceID: stringOrEmpty(in.InstanceID), Rack: stringOrEmpty(in.RackID), ClientID: r.clientID, ClientHost: r.connection.remoteHost(),
		RebalanceTimeout: milliseconds(in.RebalanceTimeoutMillis), Topics: in.SubscribedTopicNames, Expression: in.SubscribedTopicRegex,
		Assignor: stringOrEmpty(in.ServerAssignor), Owned: owned, OwnsUnknown: ownsUnknown, MayDescribe: r.mayDescribe,
	}
	response, err := r.broker().Group(r.ctx, in.Group, heartbeat)
	out.ErrorCode, out.ErrorMessage = r.groupCode(err), errorMessage(err)
	result, ok := response.(*group.ConsumerHeartbeatResult)
	if err != nil || !ok {
		return out
	}
	out.MemberID, out.MemberEpoch, out.HeartbeatIntervalMillis = &result.MemberID, result.Epoch, int32(result.Interval.Milliseconds())
	if result.Assigned == nil {
		return out
	}
	if !r.reserveResponse(4 * len(result.Assigned)) {
		return nil
	}
	assignment := kmsg.NewConsumerGroupHeartbeatResponseAssignment()
	for _, t := range partitionsByTopic(r.broker().View(), result.Assigned) {
		topic := kmsg.NewConsumerGroupHeartbeatResponseAssignmentTopic()
		topic.TopicID, topic.Partitions = t.topic.ID, t.partitions
		assignment.Topics = append(assignment.Topics, topic)
	}
	out.Assignment = &assignment
	return out
}

// mayDescribe reports whether the client may learn that a topic exists.
func (r *request) mayDescribe(topic string) bool {
	return r.connection.server.config.Access == nil || r.wouldAllow(access.Describe, access.Topic, topic)
}

// partitionNumbers returns the cluster-wide numbers of a member's partitions, nil for nil, and whether there are some that this node
// does not know.
func partitionNumbers(view *meta.View, topics []kmsg.ConsumerGroupHeartbeatRequestTopic) (numbers []record.Partition, unknown bool) {
	if topics == nil {
		return nil, false
	}
	numbers = []record.Partition{}
	for i := range topics {
		topic := view.TopicByID(topics[i].TopicID)
		for _, index := range topics[i].Partitions {
			if topic == nil || index < 0 || int(index) >= len(topic.Partitions) {
				unknown = true
				continue
			}
			numbers = append(numbers, topic.Partitions[index].Partition)
		}
	}
	return numbers, unknown
}

// topicPartitions are some partitions of one topic.
type topicPartitions struct {
	topic      *meta.Topic
	partitions []int32
}

// partitionsByTopic groups partitions by their topic, without those that do not exist any more.
func partitionsByTopic(view *meta.View, numbers []record.Partition) []topicPartitions {
	var list []topicPartitions
	positions := map[*meta.Topic]int{}
	for _, number := range numbers {
		topic, index := view.Partition(number)
		if topic == nil {
			continue
		}
		at, known := positions[topic]
		if !known {
			at = len(list)
			positions[topic] = at
			list = append(list, topicPartitions{topic: topic})
		}
		list[at].partitions = append(list[at].partitions, index)
	}
	return list
}
