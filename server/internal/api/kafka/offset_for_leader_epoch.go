package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// OffsetForLeaderEpoch (key 23), versions 2 to 4.
//
// Behaviour: returns the largest epoch that is not above the requested one, and the offset after its last
// record. A consumer sees by it whether records that it has read were truncated after a change of leader.
// Both are -1 when there is no such epoch.
//
// Versions: 3 adds the replica id; 4 is flexible.

func offsetForLeaderEpoch(r *request, in *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	confirmed := broker.LeadershipChecks{}
	for i := range in.Topics {
		topic := kmsg.NewOffsetForLeaderEpochResponseTopic()
		topic.Topic = in.Topics[i].Topic
		for j := range in.Topics[i].Partitions {
			p := &in.Topics[i].Partitions[j]
			response := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			response.Partition, response.LeaderEpoch, response.EndOffset = p.Partition, -1, -1
			partition, err := r.broker().Partition(topic.Topic, p.Partition)
			if err == nil {
				end, endErr := r.broker().OffsetForLeaderEpoch(r.ctx, confirmed, partition, p.CurrentLeaderEpoch, p.LeaderEpoch)
				if err = endErr; err == nil {
					response.LeaderEpoch, response.EndOffset = end.LeaderEpoch, int64(end.EndOffset)
				}
			}
			response.ErrorCode = r.recordCode(err, partitionErrorCode(err))
			topic.Partitions = append(topic.Partitions, response)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}
