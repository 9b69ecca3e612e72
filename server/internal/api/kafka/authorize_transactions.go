package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

func (r *request) allowsTransaction(o access.Operation, id string) bool {
	return r.allows(o, access.TransactionalID, id)
}

func guardAddPartitionsToTxn(r *request, in *kmsg.AddPartitionsToTxnRequest, next func() *kmsg.AddPartitionsToTxnResponse) *kmsg.AddPartitionsToTxnResponse {
	err := errTransactionAccess
	var denied []kmsg.AddPartitionsToTxnRequestTopic
	if r.allowsTransaction(access.Write, in.TransactionalID) {
		err = errTopicAccess
		if denied = split(&in.Topics, func(t *kmsg.AddPartitionsToTxnRequestTopic) bool {
			return r.allows(access.Write, access.Topic, t.Topic)
		}); len(denied) == 0 {
			return next()
		}
	} else {
		denied, in.Topics = in.Topics, nil
	}
	// All partitions are added or none.
	out, _ := in.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	answer := func(topics []kmsg.AddPartitionsToTxnRequestTopic, code int16) {
		for i := range topics {
			topic := kmsg.NewAddPartitionsToTxnResponseTopic()
			topic.Topic = topics[i].Topic
			for _, index := range topics[i].Partitions {
				p := kmsg.NewAddPartitionsToTxnResponseTopicPartition()
				p.Partition, p.ErrorCode = index, code
				topic.Partitions = append(topic.Partitions, p)
			}
			out.Topics = append(out.Topics, topic)
		}
	}
	answer(denied, r.code(err))
	answer(in.Topics, r.code(errNotAttempted))
	return out
}

func guardAddOffsetsToTxn(r *request, in *kmsg.AddOffsetsToTxnRequest, next func() *kmsg.AddOffsetsToTxnResponse) *kmsg.AddOffsetsToTxnResponse {
	out, _ := in.ResponseKind().(*kmsg.AddOffsetsToTxnResponse)
	switch {
	case !r.allowsTransaction(access.Write, in.TransactionalID):
		out.ErrorCode = r.code(errTransactionAccess)
	case !r.allowsGroup(access.Read, in.Group):
		out.ErrorCode = r.code(errGroupAccess)
	default:
		return next()
	}
	return out
}

func guardEndTxn(r *request, in *kmsg.EndTxnRequest, next func() *kmsg.EndTxnResponse) *kmsg.EndTxnResponse {
	if r.allowsTransaction(access.Write, in.TransactionalID) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.EndTxnResponse)
	out.ErrorCode, out.ProducerID, out.ProducerEpoch = r.code(errTransactionAccess), -1, -1
	return out
}

func guardTxnOffsetCommit(r *request, in *kmsg.TxnOffsetCommitRequest, next func() *kmsg.TxnOffsetCommitResponse) *kmsg.TxnOffsetCommitResponse {
	err, allowed := errTopicAccess, true
	switch {
	case !r.allowsTransaction(access.Write, in.TransactionalID):
		err, allowed = errTransactionAccess, false
	case !r.allowsGroup(access.Read, in.Group):
		err, allowed = errGroupAccess, false
	}
	denied := split(&in.Topics, func(t *kmsg.TxnOffsetCommitRequestTopic) bool {
		return allowed && r.allows(access.Read, access.Topic, t.Topic)
	})
	out, _ := in.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	if len(in.Topics) > 0 || len(denied) == 0 && allowed {
		out = next()
	}
	for i := range denied {
		topic := kmsg.NewTxnOffsetCommitResponseTopic()
		topic.Topic = denied[i].Topic
		for _, asked := range denied[i].Partitions {
			p := kmsg.NewTxnOffsetCommitResponseTopicPartition()
			p.Partition, p.ErrorCode = asked.Partition, r.code(err)
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func guardWriteTxnMarkers(r *request, in *kmsg.WriteTxnMarkersRequest, next func() *kmsg.WriteTxnMarkersResponse) *kmsg.WriteTxnMarkersResponse {
	if r.wouldAllow(access.Alter, access.Cluster, access.ClusterName) || r.allowsCluster(access.ClusterAction) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	for i := range in.Markers {
		marker := kmsg.NewWriteTxnMarkersResponseMarker()
		marker.ProducerID = in.Markers[i].ProducerID
		for _, asked := range in.Markers[i].Topics {
			topic := kmsg.NewWriteTxnMarkersResponseMarkerTopic()
			topic.Topic = asked.Topic
			for _, index := range asked.Partitions {
				p := kmsg.NewWriteTxnMarkersResponseMarkerTopicPartition()
				p.Partition, p.ErrorCode = index, r.code(errClusterAccess)
				topic.Partitions = append(topic.Partitions, p)
			}
			marker.Topics = append(marker.Topics, topic)
		}
		out.Markers = append(out.Markers, marker)
	}
	return out
}

func guardDescribeProducers(r *request, in *kmsg.DescribeProducersRequest, next func() *kmsg.DescribeProducersResponse) *kmsg.DescribeProducersResponse {
	denied := split(&in.Topics, func(t *kmsg.DescribeProducersRequestTopic) bool { return r.allows(access.Read, access.Topic, t.Topic) })
	out := next()
	for i := range denied {
		topic := kmsg.NewDescribeProducersResponseTopic()
		topic.Topic = denied[i].Topic
		for _, index := range denied[i].Partitions {
			p := kmsg.NewDescribeProducersResponseTopicPartition()
			p.Partition, p.ErrorCode, p.ErrorMessage = index, r.code(errTopicAccess), errorMessage(errTopicAccess)
			p.ActiveProducers = []kmsg.DescribeProducersResponseTopicPartitionActiveProducer{}
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// guardDescribeTransactions leaves topics that the client may not describe out of the answer.
func guardDescribeTransactions(r *request, in *kmsg.DescribeTransactionsRequest, next func() *kmsg.DescribeTransactionsResponse) *kmsg.DescribeTransactionsResponse {
	denied := split(&in.TransactionalIDs, func(id *string) bool { return r.allowsTransaction(access.Describe, *id) })
	out := next()
	for i := range out.TransactionStates {
		t := &out.TransactionStates[i]
		t.Topics = slices.DeleteFunc(t.Topics, func(topic kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
			return !r.wouldAllow(access.Describe, access.Topic, topic.Topic)
		})
	}
	for _, id := range denied {
		t := kmsg.NewDescribeTransactionsResponseTransactionState()
		t.TransactionalID, t.ErrorCode, t.Topics = id, r.code(errTransactionAccess), []kmsg.DescribeTransactionsResponseTransactionStateTopic{}
		out.TransactionStates = append(out.TransactionStates, t)
	}
	return out
}

func guardListTransactions(r *request, _ *kmsg.ListTransactionsRequest, next func() *kmsg.ListTransactionsResponse) *kmsg.ListTransactionsResponse {
	out := next()
	out.TransactionStates = slices.DeleteFunc(out.TransactionStates, func(t kmsg.ListTransactionsResponseTransactionState) bool {
		return !r.wouldAllow(access.Describe, access.TransactionalID, t.TransactionalID)
	})
	return out
}
