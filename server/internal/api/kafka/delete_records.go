package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// DeleteRecords (key 21), versions 0 to 2.
//
// Behaviour: moves the start of a partition's log up to an offset, or for -1 to the high watermark, and
// returns the new start.
//
// Versions: 2 is flexible.

func deleteRecords(r *request, in *kmsg.DeleteRecordsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DeleteRecordsResponse)
	ctx, cancel := r.timeout(in.TimeoutMillis)
	defer cancel()
	first := firstTime[topicPartition]()
	for i := range in.Topics {
		topic := kmsg.NewDeleteRecordsResponseTopic()
		topic.Topic = in.Topics[i].Topic
		for _, p := range in.Topics[i].Partitions {
			response := kmsg.NewDeleteRecordsResponseTopicPartition()
			response.Partition, response.LowWatermark = p.Partition, -1
			partition, err := r.broker().Partition(topic.Topic, p.Partition)
			if meta.IsInternal(topic.Topic) {
				err = internalTopic(topic.Topic)
			}
			// The audit log has all entries of a partition that is named twice, since one of them may have had an effect.
			place := topicPartition{topic.Topic, p.Partition}
			delete(r.unchanged, place)
			if isFirst := first(place); err == nil {
				start, startErr := partition.LogStart()
				low, deleteErr := r.broker().DeleteRecords(ctx, partition, record.Offset(p.Offset))
				if err = deleteErr; err == nil {
					response.LowWatermark = int64(low)
				}
				if isFirst && err == nil && startErr == nil && low == start {
					r.noteUnchanged(place)
				}
			}
			response.ErrorCode = r.code(err)
			topic.Partitions = append(topic.Partitions, response)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}
