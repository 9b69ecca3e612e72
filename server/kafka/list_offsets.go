package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/apierr"
	"github.com/stela-db/stela/server/broker"
)

// ListOffsets (key 2), versions 1 to 9.
//
// Behaviour: returns the first offset whose record has the requested timestamp or a later one. Special
// timestamps are -1 for the end of the log, -2 for its start, -3 for the record with the
// latest timestamp, -4 for the first local record and -5 for the last one in the tier. With isolation level
// read_committed, the log ends at the last stable offset. The replica id is ignored: some clients omit it,
// which sends 0.
//
// Versions: 4 adds leader epochs; 6 is flexible; 7, 8 and 9 add -3, -4 and -5.

func listOffsets(r *request, in *kmsg.ListOffsetsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ListOffsetsResponse)
	confirmed := broker.LeadershipChecks{}
	for i := range in.Topics {
		topic := kmsg.NewListOffsetsResponseTopic()
		topic.Topic = in.Topics[i].Topic
		for j := range in.Topics[i].Partitions {
			p := &in.Topics[i].Partitions[j]
			response := kmsg.NewListOffsetsResponseTopicPartition()
			response.Partition = p.Partition
			listed, err := listOffset(r, confirmed, topic.Topic, p, in.IsolationLevel == 1)
			if response.ErrorCode = r.recordCode(err, partitionErrorCode(err)); err == nil {
				response.Offset, response.Timestamp, response.LeaderEpoch = int64(listed.Offset), listed.Timestamp, listed.LeaderEpoch
			}
			topic.Partitions = append(topic.Partitions, response)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func listOffset(r *request, confirmed broker.LeadershipChecks, topic string, in *kmsg.ListOffsetsRequestTopicPartition, committed bool) (broker.ListedOffset, error) {
	none := broker.ListedOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}
	partition, err := r.broker().Partition(topic, in.Partition)
	if err != nil {
		return none, err
	}
	if err := checkLeaderEpoch(r.broker(), partition.ID(), in.CurrentLeaderEpoch); err != nil {
		return none, err
	}
	timestamp := in.Timestamp
	if timestamp < broker.TimestampLatestCold {
		return none, errTimestampKind
	}
	if committed {
		return r.broker().ListStableOffsets(r.ctx, confirmed, partition, timestamp)
	}
	return r.broker().ListOffsets(r.ctx, confirmed, partition, timestamp)
}

// checkLeaderEpoch compares the leader epoch that a client knows, if any, with the current one.
func checkLeaderEpoch(b *broker.Broker, partition record.Partition, known int32) error {
	if !broker.KnowsEpoch(known) {
		return nil
	}
	switch _, epoch := b.Leader(partition); {
	case known < epoch:
		return apierr.ErrFencedLeaderEpoch
	case known > epoch:
		return apierr.ErrUnknownLeaderEpoch
	}
	return nil
}
