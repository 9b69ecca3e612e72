package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// TxnOffsetCommit (key 28), versions 0 to 5.
//
// Behaviour: stores offsets of a group that count when the producer's transaction is committed.
//
// Versions: 2 adds leader epochs; 3 is flexible and names the member that consumes; 4 only adds an error code; since 5 the group need not be
// added to the transaction before (KIP-890).

func txnOffsetCommit(r *request, in *kmsg.TxnOffsetCommitRequest) kmsg.Response {
	const joinsVersion = 5
	out := in.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	commit := &group.TransactionalCommit{
		ProducerID: in.ProducerID,
		Group:      in.Group, MemberID: in.MemberID, InstanceID: stringOrEmpty(in.InstanceID), Generation: in.Generation, Retention: -1,
	}
	if in.Version < 3 {
		commit.Generation = group.NoGeneration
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
	var response group.Response
	var err error
	switch {
	case in.TransactionalID == "":
		err = errEmptyTransaction
	case in.Group == "":
		err = group.ErrInvalidGroupID
	default:
		response, err = r.broker().CommitInTransaction(r.ctx, in.TransactionalID, in.ProducerEpoch, in.Version >= joinsVersion, commit)
	}
	result, _ := response.(*group.CommitResult)
	for i := range in.Topics {
		topic := kmsg.NewTxnOffsetCommitResponseTopic()
		topic.Topic = in.Topics[i].Topic
		for j, p := range in.Topics[i].Partitions {
			partition := kmsg.NewTxnOffsetCommitResponseTopicPartition()
			partition.Partition = p.Partition
			partitionErr := err
			if err == nil {
				partitionErr = result.Topics[i].Partitions[j].Err
			}
			partition.ErrorCode = r.recordCode(partitionErr, txnOffsetCommitErrorCode(partitionErr, in.Version))
			topic.Partitions = append(topic.Partitions, partition)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}
