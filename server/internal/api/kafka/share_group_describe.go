package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/queues/queue"
)

// ShareGroupDescribe (key 77), version 1.
//
// Behaviour: returns the members of share groups. Workers that use HTTP are not members. A group has
// no epoch of its own, because no member's assignment depends on the others; the highest epoch of a
// member stands in for it.

func shareGroupDescribe(r *request, in *kmsg.ShareGroupDescribeRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
	first := firstTime[string]()
	for _, id := range in.GroupIDs {
		if !first(id) {
			continue
		}
		g := kmsg.NewShareGroupDescribeResponseGroup()
		var members []queue.Member
		_, err := r.queues().Find(id)
		if err == nil {
			members, err = r.queues().Members(r.ctx, id)
		}
		g.GroupID, g.ErrorCode, g.ErrorMessage = id, r.groupCode(err), errorMessage(err)
		if err == nil {
			g.GroupState, g.Assignor = shareGroupState(len(members)).String(), "simple"
			if in.IncludeAuthorizedOperations {
				g.AuthorizedOperations = groupOperations
			}
		}
		for i := range members {
			member, ok := describedShareMember(r, &members[i])
			if !ok {
				return nil
			}
			g.Members, g.GroupEpoch = append(g.Members, member), max(g.GroupEpoch, member.MemberEpoch)
		}
		g.AssignmentEpoch = g.GroupEpoch
		out.Groups = append(out.Groups, g)
	}
	return out
}

func shareGroupState(members int) group.State {
	if members == 0 {
		return group.StateEmpty
	}
	return group.StateStable
}

func describedShareMember(r *request, m *queue.Member) (out kmsg.ShareGroupDescribeResponseGroupMember, ok bool) {
	out.MemberID, out.RackID, out.MemberEpoch = m.ID, nilIfEmpty(m.Rack), m.Epoch
	out.ClientID, out.ClientHost, out.SubscribedTopicNames = m.ClientID, m.Host, m.Topics
	bytes := len(m.ID) + len(m.Rack) + len(m.ClientID) + len(m.Host)
	for _, name := range m.Topics {
		bytes += len(name)
		if t := r.broker().View().TopicByName(name); t != nil {
			topic := kmsg.NewShareGroupDescribeResponseGroupMemberAssignmentTopicPartition()
			topic.TopicID, topic.Topic, topic.Partitions = t.ID, t.Name, allPartitions(t)
			out.Assignment.TopicPartitions, bytes = append(out.Assignment.TopicPartitions, topic), bytes+4*len(t.Partitions)
		}
	}
	return out, r.reserveResponse(bytes)
}
