package kafka_test

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerHeartbeat returns a heartbeat with every field, which a member also joins with.
func consumerHeartbeat(group, member string, epoch int32, topics ...string) *kmsg.ConsumerGroupHeartbeatRequest {
	in := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	in.Group, in.MemberID, in.MemberEpoch, in.RebalanceTimeoutMillis = group, member, epoch, 60_000
	in.SubscribedTopicNames, in.Topics = append([]string{}, topics...), []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	return in
}

// walkConsumerGroup tests keys 68 and 69 with one member.
func walkConsumerGroup(a *apiTest) {
	group, name := "walk-"+a.Name(), "topic-68-0"
	if a.version == 1 {
		name = "topic-68-1"
	}
	heartbeat := func(in *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
		return a.roundTrip(in).(*kmsg.ConsumerGroupHeartbeatResponse)
	}
	describe := func(group string) kmsg.ConsumerGroupDescribeResponseGroup {
		in := kmsg.NewPtrConsumerGroupDescribeRequest()
		in.Groups, in.IncludeAuthorizedOperations = []string{group}, true
		return a.roundTrip(in).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
	}
	a.code("a group that is not there", describe(group).ErrorCode, 69)
	a.code("heartbeat to it", heartbeat(consumerHeartbeat(group, "m", 1, name)).ErrorCode, 69)
	wantsID := heartbeat(consumerHeartbeat(group, "", 0, name))
	if a.version >= 1 {
		a.code("join without an id", wantsID.ErrorCode, 42)
	} else {
		a.check("join without an id", wantsID.ErrorCode == 0 && *wantsID.MemberID != "", wantsID)
		a.code("leave", heartbeat(consumerHeartbeat(group, *wantsID.MemberID, -1)).ErrorCode, 0)
	}
	joined := heartbeat(consumerHeartbeat(group, "m", 0, name))
	a.check("join", joined.ErrorCode == 0 && *joined.MemberID == "m" && joined.MemberEpoch > 0 && joined.HeartbeatIntervalMillis == 5000, joined)
	a.check("partitions", len(joined.Assignment.Topics) == 1 && slices.Equal(joined.Assignment.Topics[0].Partitions, []int32{0, 1}), joined.Assignment)
	next := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	next.Group, next.MemberID, next.MemberEpoch = group, "m", joined.MemberEpoch
	again := heartbeat(next)
	a.check("heartbeat", again.ErrorCode == 0 && again.MemberEpoch == joined.MemberEpoch && again.Assignment == nil, again)
	next.MemberEpoch = 77
	a.code("heartbeat of another epoch", heartbeat(next).ErrorCode, 110)
	next.MemberEpoch, next.ServerAssignor = joined.MemberEpoch, new("mine")
	a.code("assignor", heartbeat(next).ErrorCode, 112)
	next.MemberID, next.ServerAssignor = "stranger", nil
	a.code("stranger", heartbeat(next).ErrorCode, 25)
	if a.version >= 1 {
		next.MemberID, next.SubscribedTopicRegex = "m", new("(")
		a.code("expression", heartbeat(next).ErrorCode, 128)
		next.SubscribedTopicNames, next.SubscribedTopicRegex = []string{}, new("topic-68-[1]")
		matched := heartbeat(next)
		a.check("topics by expression", matched.ErrorCode == 0 && matched.MemberEpoch > joined.MemberEpoch, matched)
		joined.MemberEpoch = matched.MemberEpoch
	}
	g := describe(group)
	a.check("description", g.ErrorCode == 0 && g.State == "Stable" && g.AssignorName == "uniform" && g.Epoch == joined.MemberEpoch &&
		g.AuthorizedOperations == 328 && len(g.Members) == 1, g)
	m := g.Members[0]
	a.check("member", m.MemberID == "m" && m.ClientID == "test" && m.ClientHost == "/127.0.0.1" && m.Assignment.TopicPartitions[0].Topic == name &&
		slices.Equal(m.TargetAssignment.TopicPartitions[0].Partitions, []int32{0, 1}) && (a.version == 0 || m.MemberType == 1), m)
	a.code("leave", heartbeat(consumerHeartbeat(group, "m", -1)).ErrorCode, 0)
	a.check("empty", describe(group).State == "Empty", nil)
}
