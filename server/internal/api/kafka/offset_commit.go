package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// OffsetCommit (key 8), versions 2 to 10.
//
// Behaviour: stores offsets for existing partitions. The response is sent when they are committed to the log.
//
// Versions: up to 4 the client may set how long they are kept; 6 adds leader epochs; 7 adds static members; 8
// is flexible; 9 adds the errors GROUP_ID_NOT_FOUND and, for members of the newer group protocol, STALE_MEMBER_EPOCH; 10 names topics by id.

func offsetCommit(r *request, in *kmsg.OffsetCommitRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.OffsetCommitResponse)
	commit := &group.OffsetCommit{
		Group:                in.Group,
		MemberID:             in.MemberID,
		InstanceID:           stringOrEmpty(in.InstanceID),
		Generation:           in.Generation,
		Retention:            -1,
		ReportsGroupNotFound: in.Version >= 9,
	}
	if in.RetentionTimeMillis >= 0 {
		commit.Retention = time.Duration(min(in.RetentionTimeMillis, maxRetention)) * time.Millisecond
	}
	for i := range in.Topics {
		topic := group.CommitTopic{Name: in.Topics[i].Topic}
		for _, p := range in.Topics[i].Partitions {
			topic.Partitions = append(topic.Partitions, group.CommitPartition{
				Index: p.Partition, Offset: record.Offset(p.Offset), LeaderEpoch: p.LeaderEpoch, Metadata: stringOrEmpty(p.Metadata),
			})
		}
		commit.Topics = append(commit.Topics, topic)
	}
	response, err := r.broker().Group(r.ctx, in.Group, commit)
	result, _ := response.(*group.CommitResult)
	for i := range in.Topics {
		topic := kmsg.NewOffsetCommitResponseTopic()
		topic.Topic = in.Topics[i].Topic
		for j, p := range in.Topics[i].Partitions {
			partition := kmsg.NewOffsetCommitResponseTopicPartition()
			partition.Partition = p.Partition
			partitionErr := err
			if err == nil {
				partitionErr = result.Topics[i].Partitions[j].Err
			}
			partition.ErrorCode = r.recordCode(partitionErr, offsetCommitErrorCode(partitionErr))
			topic.Partitions = append(topic.Partitions, partition)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// maxRetention is the longest time.Duration in milliseconds.
const maxRetention = int64(1<<63-1) / int64(time.Millisecond)
