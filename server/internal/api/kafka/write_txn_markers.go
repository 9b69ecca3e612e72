package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
)

// WriteTxnMarkers (key 27), versions 1 and 2.
//
// Behaviour: ends a producer's transaction in single partitions that this node leads. Administrators do so to abort a transaction that its
// coordinator does not know any more; nodes have their own protocol for it. There is nothing to do in a partition without an open one.
//
// Versions: 2 adds the transaction's version, with which Kafka checks its coordinators' markers more strictly. It is ignored.

func writeTxnMarkers(r *request, in *kmsg.WriteTxnMarkersRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	for i := range in.Markers {
		asked := &in.Markers[i]
		marker := kmsg.NewWriteTxnMarkersResponseMarker()
		marker.ProducerID = asked.ProducerID
		for j := range asked.Topics {
			marker.Topics = append(marker.Topics, writtenMarkers(r, asked, &asked.Topics[j]))
		}
		out.Markers = append(out.Markers, marker)
	}
	return out
}

// writtenMarkers writes a producer's markers to the partitions of one topic.
func writtenMarkers(r *request, marker *kmsg.WriteTxnMarkersRequestMarker, in *kmsg.WriteTxnMarkersRequestMarkerTopic) kmsg.WriteTxnMarkersResponseMarkerTopic {
	topic := kmsg.NewWriteTxnMarkersResponseMarkerTopic()
	topic.Topic = in.Topic
	var known []record.Partition
	errs := make([]error, len(in.Partitions))
	for i, index := range in.Partitions {
		partition, err := r.broker().Partition(in.Topic, index)
		if errs[i] = err; err == nil {
			known = append(known, partition.ID())
		}
	}
	producer := transaction.Producer{ID: marker.ProducerID, Epoch: marker.ProducerEpoch}
	written := r.broker().WriteMarkers(r.ctx, producer, 0, marker.Committed, marker.CoordinatorEpoch, known)
	for i, index := range in.Partitions {
		err := errs[i]
		if err == nil {
			err, written = written[0], written[1:]
		}
		p := kmsg.NewWriteTxnMarkersResponseMarkerTopicPartition()
		p.Partition, p.ErrorCode = index, r.recordCode(err, partitionErrorCode(err))
		topic.Partitions = append(topic.Partitions, p)
	}
	return topic
}
