package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

func (r *request) allowsGroup(o access.Operation, group string) bool {
	return r.allows(o, access.Group, group)
}

func guardJoinGroup(r *request, in *kmsg.JoinGroupRequest, next func() *kmsg.JoinGroupResponse) *kmsg.JoinGroupResponse {
	if out, allowed := awaitGroup(r, in.Group, next); allowed {
		return out
	}
	out, _ := in.ResponseKind().(*kmsg.JoinGroupResponse)
	out.ErrorCode, out.Generation, out.MemberID = r.code(errGroupAccess), -1, in.MemberID
	out.Protocol, out.Members = new(""), []kmsg.JoinGroupResponseMember{}
	return out
}

func guardSyncGroup(r *request, in *kmsg.SyncGroupRequest, next func() *kmsg.SyncGroupResponse) *kmsg.SyncGroupResponse {
	if out, allowed := awaitGroup(r, in.Group, next); allowed {
		return out
	}
	out, _ := in.ResponseKind().(*kmsg.SyncGroupResponse)
	out.ErrorCode, out.MemberAssignment = r.code(errGroupAccess), []byte{}
	return out
}

func guardHeartbeat(r *request, in *kmsg.HeartbeatRequest, next func() *kmsg.HeartbeatResponse) *kmsg.HeartbeatResponse {
	if r.allowsGroup(access.Read, in.Group) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.HeartbeatResponse)
	out.ErrorCode = r.code(errGroupAccess)
	return out
}

func guardLeaveGroup(r *request, in *kmsg.LeaveGroupRequest, next func() *kmsg.LeaveGroupResponse) *kmsg.LeaveGroupResponse {
	if r.allowsGroup(access.Read, in.Group) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.LeaveGroupResponse)
	out.ErrorCode, out.Members = r.code(errGroupAccess), []kmsg.LeaveGroupResponseMember{}
	return out
}

func guardFindCoordinator(r *request, in *kmsg.FindCoordinatorRequest, next func() *kmsg.FindCoordinatorResponse) *kmsg.FindCoordinatorResponse {
	const kindTransaction = 1
	kind, err := access.Group, errGroupAccess
	allowed := func(key string) bool { return r.allows(access.Describe, kind, key) }
	switch {
	case in.CoordinatorType == kindTransaction:
		kind, err = access.TransactionalID, errTransactionAccess
	case in.CoordinatorType > kindTransaction: // of share groups, which only brokers ask for
		err = errClusterAccess
		allowed = func(string) bool { return r.allowsCluster(access.ClusterAction) }
	}
	const asksForMany = 4
	if in.Version < asksForMany {
		if allowed(in.CoordinatorKey) {
			return next()
		}
		out, _ := in.ResponseKind().(*kmsg.FindCoordinatorResponse)
		out.ErrorCode, out.ErrorMessage, out.NodeID, out.Port = r.code(err), errorMessage(err), -1, -1
		return out
	}
	denied := split(&in.CoordinatorKeys, func(key *string) bool { return allowed(*key) })
	out := next()
	for _, key := range denied {
		c := kmsg.NewFindCoordinatorResponseCoordinator()
		c.Key, c.ErrorCode, c.ErrorMessage, c.NodeID, c.Port = key, r.code(err), errorMessage(err), -1, -1
		out.Coordinators = append(out.Coordinators, c)
	}
	return out
}

func guardDescribeGroups(r *request, in *kmsg.DescribeGroupsRequest, next func() *kmsg.DescribeGroupsResponse) *kmsg.DescribeGroupsResponse {
	denied := split(&in.Groups, func(id *string) bool { return r.allowsGroup(access.Describe, *id) })
	out := next()
	for i := range out.Groups {
		if g := &out.Groups[i]; in.IncludeAuthorizedOperations && g.ErrorCode == 0 {
			g.AuthorizedOperations = r.operations(access.Group, g.Group)
		}
	}
	for _, id := range denied {
		g := kmsg.NewDescribeGroupsResponseGroup()
		g.Group, g.ErrorCode, g.Members = id, r.code(errGroupAccess), []kmsg.DescribeGroupsResponseGroupMember{}
		g.ErrorMessage = errorMessage(errGroupAccess)
		out.Groups = append(out.Groups, g)
	}
	return out
}

// checkSubscription refuses a member that may not read its group, or names topics which it may not describe.
func (r *request) checkSubscription(group string, topics []string) error {
	switch {
	case !r.allowsGroup(access.Read, group):
		return errGroupAccess
	case slices.ContainsFunc(topics, func(topic string) bool { return !r.allows(access.Describe, access.Topic, topic) }):
		return errTopicAccess
	}
	return nil
}

func guardConsumerGroupHeartbeat(r *request, in *kmsg.ConsumerGroupHeartbeatRequest, next func() *kmsg.ConsumerGroupHeartbeatResponse) *kmsg.ConsumerGroupHeartbeatResponse {
	err := r.checkSubscription(in.Group, in.SubscribedTopicNames)
	if err == nil {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	out.ErrorCode, out.ErrorMessage = r.code(err), errorMessage(err)
	return out
}

// guardConsumerGroupDescribe refuses groups whose members have topics that the client may not describe.
func guardConsumerGroupDescribe(r *request, in *kmsg.ConsumerGroupDescribeRequest, next func() *kmsg.ConsumerGroupDescribeResponse) *kmsg.ConsumerGroupDescribeResponse {
	refused := func(id string, err error) kmsg.ConsumerGroupDescribeResponseGroup {
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		g.Group, g.ErrorCode, g.ErrorMessage = id, r.code(err), errorMessage(err)
		g.Members = []kmsg.ConsumerGroupDescribeResponseGroupMember{}
		return g
	}
	denied := split(&in.Groups, func(id *string) bool { return r.allowsGroup(access.Describe, *id) })
	out := next()
	for i := range out.Groups {
		g := &out.Groups[i]
		switch {
		case g.ErrorCode != 0:
		case slices.ContainsFunc(g.Members, func(m kmsg.ConsumerGroupDescribeResponseGroupMember) bool {
			return r.hidesTopics(m.Assignment) || r.hidesTopics(m.TargetAssignment)
		}):
			*g = refused(g.Group, errTopicAccess)
		case in.IncludeAuthorizedOperations:
			g.AuthorizedOperations = r.operations(access.Group, g.Group)
		}
	}
	for _, id := range denied {
		out.Groups = append(out.Groups, refused(id, errGroupAccess))
	}
	return out
}

// hidesTopics reports whether the client may not describe some of the topics.
func (r *request) hidesTopics(a kmsg.Assignment) bool {
	return slices.ContainsFunc(a.TopicPartitions, func(t kmsg.AssignmentTopicPartition) bool { return !r.mayDescribe(t.Topic) })
}

func guardListGroups(r *request, _ *kmsg.ListGroupsRequest, next func() *kmsg.ListGroupsResponse) *kmsg.ListGroupsResponse {
	out := next()
	if !r.wouldAllow(access.Describe, access.Cluster, access.ClusterName) {
		out.Groups = slices.DeleteFunc(out.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
			return !r.wouldAllow(access.Describe, access.Group, g.Group)
		})
	}
	return out
}

func guardDeleteGroups(r *request, in *kmsg.DeleteGroupsRequest, next func() *kmsg.DeleteGroupsResponse) *kmsg.DeleteGroupsResponse {
	denied := split(&in.Groups, func(id *string) bool { return r.allowsGroup(access.Delete, *id) })
	out := next()
	for _, id := range denied {
		g := kmsg.NewDeleteGroupsResponseGroup()
		g.Group, g.ErrorCode, g.ErrorMessage = id, r.code(errGroupAccess), errorMessage(errGroupAccess)
		out.Groups = append(out.Groups, g)
	}
	return out
}

func guardOffsetCommit(r *request, in *kmsg.OffsetCommitRequest, next func() *kmsg.OffsetCommitResponse) *kmsg.OffsetCommitResponse {
	group := r.allowsGroup(access.Read, in.Group)
	denied := split(&in.Topics, func(t *kmsg.OffsetCommitRequestTopic) bool {
		return group && r.allows(access.Read, access.Topic, t.Topic)
	})
	var out *kmsg.OffsetCommitResponse
	if len(in.Topics) > 0 || len(denied) == 0 && group {
		out = next()
	} else {
		out, _ = in.ResponseKind().(*kmsg.OffsetCommitResponse)
	}
	err := errTopicAccess
	if !group {
		err = errGroupAccess
	}
	for i := range denied {
		topic := kmsg.NewOffsetCommitResponseTopic()
		topic.Topic = denied[i].Topic
		for _, asked := range denied[i].Partitions {
			p := kmsg.NewOffsetCommitResponseTopicPartition()
			p.Partition, p.ErrorCode = asked.Partition, r.code(err)
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func guardOffsetDelete(r *request, in *kmsg.OffsetDeleteRequest, next func() *kmsg.OffsetDeleteResponse) *kmsg.OffsetDeleteResponse {
	if !r.allowsGroup(access.Delete, in.Group) {
		out, _ := in.ResponseKind().(*kmsg.OffsetDeleteResponse)
		out.ErrorCode, out.Topics = r.code(errGroupAccess), []kmsg.OffsetDeleteResponseTopic{}
		return out
	}
	denied := split(&in.Topics, func(t *kmsg.OffsetDeleteRequestTopic) bool { return r.allows(access.Read, access.Topic, t.Topic) })
	out := next()
	for i := range denied {
		topic := kmsg.NewOffsetDeleteResponseTopic()
		topic.Topic = denied[i].Topic
		for _, asked := range denied[i].Partitions {
			p := kmsg.NewOffsetDeleteResponseTopicPartition()
			p.Partition, p.ErrorCode = asked.Partition, r.code(errTopicAccess)
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// guardOffsetFetch leaves topics that the client may not describe out of what it did not ask for by name.
func guardOffsetFetch(r *request, in *kmsg.OffsetFetchRequest, next func() *kmsg.OffsetFetchResponse) *kmsg.OffsetFetchResponse {
	describes := func(topic string) bool { return r.allows(access.Describe, access.Topic, topic) }
	const asksForMany, answersGroupError = 8, 2
	if in.Version >= asksForMany {
		return guardOffsetFetchGroups(r, in, next, describes)
	}
	allowed := r.allowsGroup(access.Describe, in.Group)
	denied := split(&in.Topics, func(t *kmsg.OffsetFetchRequestTopic) bool { return allowed && describes(t.Topic) })
	var out *kmsg.OffsetFetchResponse
	err := errTopicAccess
	if allowed {
		out = next()
		out.Topics = slices.DeleteFunc(out.Topics, func(t kmsg.OffsetFetchResponseTopic) bool {
			return !r.wouldAllow(access.Describe, access.Topic, t.Topic)
		})
	} else {
		err = errGroupAccess
		out, _ = in.ResponseKind().(*kmsg.OffsetFetchResponse)
		out.Topics = []kmsg.OffsetFetchResponseTopic{}
		if out.ErrorCode = r.code(err); in.Version >= answersGroupError {
			return out
		}
	}
	for i := range denied {
		topic := kmsg.NewOffsetFetchResponseTopic()
		topic.Topic = denied[i].Topic
		for _, index := range denied[i].Partitions {
			p := kmsg.NewOffsetFetchResponseTopicPartition()
			p.Partition, p.Offset, p.LeaderEpoch, p.Metadata, p.ErrorCode = index, -1, -1, new(""), r.code(err)
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func guardOffsetFetchGroups(r *request, in *kmsg.OffsetFetchRequest, next func() *kmsg.OffsetFetchResponse, describes func(string) bool) *kmsg.OffsetFetchResponse {
	deniedGroups := split(&in.Groups, func(g *kmsg.OffsetFetchRequestGroup) bool { return r.allowsGroup(access.Describe, g.Group) })
	deniedTopics := map[string][]kmsg.OffsetFetchRequestGroupTopic{}
	for i := range in.Groups {
		g := &in.Groups[i]
		denied := split(&g.Topics, func(t *kmsg.OffsetFetchRequestGroupTopic) bool { return describes(t.Topic) })
		if _, again := deniedTopics[g.Group]; !again { // a group that is named twice is answered once
			deniedTopics[g.Group] = denied
		}
	}
	out := next()
	for i := range out.Groups {
		g := &out.Groups[i]
		g.Topics = slices.DeleteFunc(g.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool {
			return !r.wouldAllow(access.Describe, access.Topic, t.Topic)
		})
		for _, denied := range deniedTopics[g.Group] {
			topic := kmsg.NewOffsetFetchResponseGroupTopic()
			topic.Topic = denied.Topic
			for _, index := range denied.Partitions {
				p := kmsg.NewOffsetFetchResponseGroupTopicPartition()
				p.Partition, p.Offset, p.LeaderEpoch, p.Metadata, p.ErrorCode = index, -1, -1, new(""), r.code(errTopicAccess)
				topic.Partitions = append(topic.Partitions, p)
			}
			g.Topics = append(g.Topics, topic)
		}
	}
	for i := range deniedGroups {
		g := kmsg.NewOffsetFetchResponseGroup()
		g.Group, g.ErrorCode, g.Topics = deniedGroups[i].Group, r.code(errGroupAccess), []kmsg.OffsetFetchResponseGroupTopic{}
		out.Groups = append(out.Groups, g)
	}
	return out
}
