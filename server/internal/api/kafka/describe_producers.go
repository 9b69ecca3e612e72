package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// DescribeProducers (key 61), version 0.
//
// Behaviour: returns the idempotent and transactional producers that this replica of a partition knows, and where their open
// transactions begin.

func describeProducers(r *request, in *kmsg.DescribeProducersRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeProducersResponse)
	for i := range in.Topics {
		topic := kmsg.NewDescribeProducersResponseTopic()
		topic.Topic = in.Topics[i].Topic
		for _, index := range in.Topics[i].Partitions {
			p := kmsg.NewDescribeProducersResponseTopicPartition()
			p.Partition, p.ActiveProducers = index, []kmsg.DescribeProducersResponseTopicPartitionActiveProducer{}
			producers, err := partitionProducers(r, topic.Topic, index)
			p.ErrorCode, p.ErrorMessage = r.recordCode(err, partitionErrorCode(err)), errorMessage(err)
			if !r.reserveResponse(structBytes * len(producers)) {
				return nil
			}
			for _, producer := range producers {
				active := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
				active.ProducerID, active.ProducerEpoch, active.LastSequence = producer.ID, int32(producer.Epoch), producer.LastSequence
				active.LastTimestamp, active.CurrentTxnStartOffset, active.CoordinatorEpoch = producer.LastTimestamp, int64(producer.TransactionStart), -1
				p.ActiveProducers = append(p.ActiveProducers, active)
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func partitionProducers(r *request, topic string, index int32) ([]broker.ActiveProducer, error) {
	partition, err := r.broker().Partition(topic, index)
	if err != nil {
		return nil, err
	}
	return r.broker().Producers(partition)
}
