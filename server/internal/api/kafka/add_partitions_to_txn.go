package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/transaction"
)

// AddPartitionsToTxn (key 24), versions 0 to 3.
//
// Behaviour: adds partitions to the producer's transaction, all or none. When one does not exist, the others get
// OPERATION_NOT_ATTEMPTED. Higher versions are for brokers, which have their own protocol here.
//
// Versions: 3 is flexible.

func addPartitionsToTxn(r *request, in *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	var members transaction.Members
	unknown := map[string]map[int32]error{}
	for i := range in.Topics {
		topic := &in.Topics[i]
		for _, index := range topic.Partitions {
			partition, err := r.broker().Partition(topic.Topic, index)
			if err == nil && partition.Topic().Options.EventStore {
				err = errTransactionalStreams
			}
			if err != nil {
				if unknown[topic.Topic] == nil {
					unknown[topic.Topic] = map[int32]error{}
				}
				unknown[topic.Topic][index] = err
				continue
			}
			members.Partitions = append(members.Partitions, partition.ID())
		}
	}
	err := errNotAttempted
	if len(unknown) == 0 {
		var coordinator *transaction.Coordinator
		if coordinator, err = r.coordinatorOf(in.TransactionalID); err == nil {
			_, err = coordinator.Add(r.ctx, in.TransactionalID, transaction.Producer{ID: in.ProducerID, Epoch: in.ProducerEpoch}, members)
		}
	}
	for i := range in.Topics {
		topic := kmsg.NewAddPartitionsToTxnResponseTopic()
		topic.Topic = in.Topics[i].Topic
		for _, index := range in.Topics[i].Partitions {
			p := kmsg.NewAddPartitionsToTxnResponseTopicPartition()
			p.Partition, p.ErrorCode = index, r.transactionCode(err, in.Version >= producerFencedVersion)
			if own := unknown[topic.Topic][index]; own != nil {
				p.ErrorCode = r.code(own)
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// producerFencedVersion is the first version of AddPartitionsToTxn, AddOffsetsToTxn and EndTxn whose clients know PRODUCER_FENCED.
const producerFencedVersion = 2
