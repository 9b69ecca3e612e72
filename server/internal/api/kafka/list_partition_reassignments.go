package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// ListPartitionReassignments (key 46), version 0.
//
// Behaviour: returns nothing, since a reassignment that is accepted is finished at once. See AlterPartitionReassignments.

func listPartitionReassignments(_ *request, in *kmsg.ListPartitionReassignmentsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	out.Topics = []kmsg.ListPartitionReassignmentsResponseTopic{}
	return out
}
