package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/queue"
)

// ShareGroupHeartbeat (key 76), version 1.
//
// Behaviour: joins a share group (KIP-932), keeps the session alive and leaves. Every member gets all
// partitions of its topics. The first member creates the group.

func shareGroupHeartbeat(r *request, in *kmsg.ShareGroupHeartbeatRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
	assigned, err := r.queues().Heartbeat(r.ctx, r.caller(), in.GroupID, &queue.Member{
		ID: in.MemberID, Rack: stringOrEmpty(in.RackID), ClientID: r.clientID, Host: r.connection.remoteHost(),
		Epoch: in.MemberEpoch, Topics: in.SubscribedTopicNames,
	})
	if out.ErrorCode, out.ErrorMessage = r.groupCode(err), errorMessage(err); err != nil {
		return out
	}
	out.MemberID, out.MemberEpoch, out.HeartbeatIntervalMillis = &in.MemberID, assigned.Epoch, int32(assigned.Interval.Milliseconds())
	if assigned.Topics == nil {
		return out
	}
	out.Assignment = new(kmsg.NewShareGroupHeartbeatResponseAssignment())
	for _, t := range assigned.Topics {
		if !r.reserveResponse(4 * len(t.Partitions)) {
			return nil
		}
		topic := kmsg.NewShareGroupHeartbeatResponseAssignmentTopicPartition()
		topic.TopicID, topic.Partitions = t.ID, allPartitions(t)
		out.Assignment.TopicPartitions = append(out.Assignment.TopicPartitions, topic)
	}
	return out
}

func (r *request) queues() *queue.Service { return r.connection.server.config.Queues }

func allPartitions(t *meta.Topic) []int32 {
	numbers := make([]int32, len(t.Partitions))
	for i := range numbers {
		numbers[i] = int32(i)
	}
	return numbers
}
