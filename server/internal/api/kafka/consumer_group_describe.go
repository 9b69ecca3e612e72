package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// ConsumerGroupDescribe (key 69), versions 0 to 1.
//
// Behaviour: returns the members of groups of the newer protocol (KIP-848) with what they have and what they are to have. For any
// other group the error is GROUP_ID_NOT_FOUND, after which clients try DescribeGroups.
//
// Versions: 1 adds the protocol of each member.

func consumerGroupDescribe(r *request, in *kmsg.ConsumerGroupDescribeRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
	first := firstTime[string]()
	for _, id := range in.Groups {
		if !first(id) {
			continue
		}
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		g.Group, g.Members = id, []kmsg.ConsumerGroupDescribeResponseGroupMember{}
		response, err := r.broker().Group(r.ctx, id, &group.ConsumerDescribe{Group: id})
		g.ErrorCode, g.ErrorMessage = r.groupCode(err), errorMessage(err)
		if d, ok := response.(*group.ConsumerDescription); ok && err == nil {
			g.State, g.Epoch, g.AssignmentEpoch, g.AssignorName = d.State.String(), d.Epoch, d.Epoch, d.Assignor
			for i := range d.Members {
				if !r.reserveResponse(consumerBytes(&d.Members[i])) {
					return nil
				}
				g.Members = append(g.Members, describedConsumer(r, &d.Members[i]))
			}
			if in.IncludeAuthorizedOperations {
				g.AuthorizedOperations = groupOperations
			}
		}
		out.Groups = append(out.Groups, g)
	}
	return out
}

func describedConsumer(r *request, m *group.DescribedConsumer) kmsg.ConsumerGroupDescribeResponseGroupMember {
	const classicMember, consumerMember = 0, 1
	out := kmsg.NewConsumerGroupDescribeResponseGroupMember()
	out.MemberID, out.InstanceID, out.RackID, out.MemberEpoch = m.ID, nilIfEmpty(m.InstanceID), nilIfEmpty(m.Rack), m.Epoch
	out.ClientID, out.ClientHost = m.ClientID, m.ClientHost
	out.SubscribedTopics, out.SubscribedTopicRegex = append([]string{}, m.Topics...), nilIfEmpty(m.Expression)
	out.Assignment, out.TargetAssignment = describedPartitions(r, m.Assigned), describedPartitions(r, m.Target)
	if out.MemberType = consumerMember; m.IsClassic {
		out.MemberType = classicMember
	}
	return out
}

func describedPartitions(r *request, numbers []record.Partition) kmsg.Assignment {
	out := kmsg.NewAssignment()
	out.TopicPartitions = []kmsg.AssignmentTopicPartition{}
	for _, t := range partitionsByTopic(r.broker().View(), numbers) {
		topic := kmsg.NewAssignmentTopicPartition()
		topic.TopicID, topic.Topic, topic.Partitions = t.topic.ID, t.topic.Name, t.partitions
		out.TopicPartitions = append(out.TopicPartitions, topic)
	}
	return out
}

// consumerBytes estimates the size of a member in the response.
func consumerBytes(m *group.DescribedConsumer) int {
	n := structBytes + len(m.ID) + len(m.InstanceID) + len(m.Rack) + len(m.ClientID) + len(m.ClientHost) + len(m.Expression)
	for _, topic := range m.Topics {
		n += 16 + len(topic)
	}
	return n + 4*(len(m.Assigned)+len(m.Target))
}
