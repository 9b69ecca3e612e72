package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

func guardDescribeLogDirs(r *request, in *kmsg.DescribeLogDirsRequest, next func() *kmsg.DescribeLogDirsResponse) *kmsg.DescribeLogDirsResponse {
	if r.allowsCluster(access.Describe) {
		return next()
	}
	out := in.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	out.ErrorCode = r.code(errClusterAccess) // before version 3, clients take an answer without directories for a refusal
	return out
}

func guardAlterReplicaLogDirs(r *request, in *kmsg.AlterReplicaLogDirsRequest, next func() *kmsg.AlterReplicaLogDirsResponse) *kmsg.AlterReplicaLogDirsResponse {
	if r.allowsCluster(access.Alter) {
		return next()
	}
	return r.movedReplicas(in, func(string, string, int32) error { return errClusterAccess })
}

func guardListConfigResources(r *request, in *kmsg.ListConfigResourcesRequest, next func() *kmsg.ListConfigResourcesResponse) *kmsg.ListConfigResourcesResponse {
	if r.allowsCluster(access.DescribeConfigs) {
		return next()
	}
	out := in.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	out.ErrorCode = r.code(errClusterAccess)
	out.ConfigResources = []kmsg.ListConfigResourcesResponseConfigResource{}
	return out
}

// guardDescribeTopicPartitions tells nobody of topics that they may not describe, not even by a cursor. So it names the topics
// when the client asks for all.
func guardDescribeTopicPartitions(r *request, in *kmsg.DescribeTopicPartitionsRequest, next func() *kmsg.DescribeTopicPartitionsResponse) *kmsg.DescribeTopicPartitionsResponse {
	var denied []kmsg.DescribeTopicPartitionsRequestTopic
	listsAll := len(in.Topics) == 0
	if listsAll {
		for topic := range r.broker().View().Topics() {
			if r.wouldAllow(access.Describe, access.Topic, topic.Name) {
				in.Topics = append(in.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: topic.Name})
			}
		}
	} else {
		denied = split(&in.Topics, func(t *kmsg.DescribeTopicPartitionsRequestTopic) bool {
			return r.allows(access.Describe, access.Topic, t.Topic)
		})
	}
	if cursor := in.Cursor; cursor != nil && cursor.Partition >= 0 {
		isCursor := func(t kmsg.DescribeTopicPartitionsRequestTopic) bool { return t.Topic == cursor.Topic }
		isBefore := func(t kmsg.DescribeTopicPartitionsRequestTopic) bool { return t.Topic < cursor.Topic }
		if !slices.ContainsFunc(in.Topics, isCursor) && (listsAll || slices.ContainsFunc(denied, isCursor)) {
			in.Topics, in.Cursor = slices.DeleteFunc(in.Topics, isBefore), nil // begin with the next one
		}
		denied = slices.DeleteFunc(denied, isBefore)
	}
	out := in.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	out.Topics = []kmsg.DescribeTopicPartitionsResponseTopic{}
	if len(in.Topics) > 0 { // none would mean all
		out = next()
	}
	out.Topics = slices.DeleteFunc(out.Topics, func(t kmsg.DescribeTopicPartitionsResponseTopic) bool {
		return listsAll && t.ErrorCode != 0 // it was deleted just now
	})
	for i := range out.Topics {
		if t := &out.Topics[i]; t.ErrorCode == 0 {
			t.AuthorizedOperations = r.operations(access.Topic, stringOrEmpty(t.Topic))
		}
	}
	for i := range denied {
		out.Topics = append(out.Topics, r.undescribedTopic(denied[i].Topic, errTopicAccess))
	}
	return out
}

func guardDescribeQuorum(r *request, in *kmsg.DescribeQuorumRequest, next func() *kmsg.DescribeQuorumResponse) *kmsg.DescribeQuorumResponse {
	if r.allowsCluster(access.Describe) {
		return next()
	}
	out := in.ResponseKind().(*kmsg.DescribeQuorumResponse)
	out.ErrorCode, out.ErrorMessage = r.code(errClusterAccess), errorMessage(errClusterAccess)
	return out
}

func guardElectLeaders(r *request, in *kmsg.ElectLeadersRequest, next func() *kmsg.ElectLeadersResponse) *kmsg.ElectLeadersResponse {
	if r.allowsCluster(access.Alter) {
		return next()
	}
	out := in.ResponseKind().(*kmsg.ElectLeadersResponse)
	out.ErrorCode, out.Topics = r.code(errClusterAccess), r.failedElections(in, errClusterAccess)
	return out
}

func guardAlterPartitionReassignments(r *request, in *kmsg.AlterPartitionAssignmentsRequest, next func() *kmsg.AlterPartitionAssignmentsResponse) *kmsg.AlterPartitionAssignmentsResponse {
	if r.allowsCluster(access.Alter) {
		return next()
	}
	out := in.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	out.ErrorCode, out.ErrorMessage = r.code(errClusterAccess), errorMessage(errClusterAccess)
	out.Topics = r.reassignedTopics(in, func(string, *kmsg.AlterPartitionAssignmentsRequestTopicPartition) error { return errClusterAccess })
	return out
}

func guardListPartitionReassignments(r *request, in *kmsg.ListPartitionReassignmentsRequest, next func() *kmsg.ListPartitionReassignmentsResponse) *kmsg.ListPartitionReassignmentsResponse {
	if r.allowsCluster(access.Describe) {
		return next()
	}
	out := in.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	out.ErrorCode, out.ErrorMessage = r.code(errClusterAccess), errorMessage(errClusterAccess)
	return out
}

func guardUpdateFeatures(r *request, in *kmsg.UpdateFeaturesRequest, next func() *kmsg.UpdateFeaturesResponse) *kmsg.UpdateFeaturesResponse {
	if r.allowsCluster(access.Alter) {
		return next()
	}
	out := in.ResponseKind().(*kmsg.UpdateFeaturesResponse)
	out.ErrorCode, out.ErrorMessage = r.code(errClusterAccess), errorMessage(errClusterAccess)
	return out
}
