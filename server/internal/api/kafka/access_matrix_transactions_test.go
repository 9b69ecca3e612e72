package kafka_test

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

// transactionRules adds the rules of requests about transactions. No producer uses the ids, so who gets past the authorization gets no
// further.
func transactionRules(rules map[int16][]accessRule) map[int16][]accessRule {
	const unknownProducer, unknownID = 49, 105
	writeTransaction := permission{access.Write, access.TransactionalID, noTransaction}
	describeTransaction := permission{access.Describe, access.TransactionalID, noTransaction}
	rules[24] = []accessRule{{
		request: func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrAddPartitionsToTxnRequest()
			in.TransactionalID, in.Topics = name, []kmsg.AddPartitionsToTxnRequestTopic{{Topic: name, Partitions: []int32{0}}}
			return in
		},
		needs: allOf(writeTransaction, permission{access.Write, access.Topic, noTopic}), passes: []int16{unknownProducer},
		code: codeOf(func(out *kmsg.AddPartitionsToTxnResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }),
	}}
	rules[25] = []accessRule{{
		request: func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrAddOffsetsToTxnRequest()
			in.TransactionalID, in.Group = name, name
			return in
		},
		needs: allOf(writeTransaction, readGroup), passes: []int16{unknownProducer},
		code: codeOf(func(out *kmsg.AddOffsetsToTxnResponse) int16 { return out.ErrorCode }),
	}}
	rules[26] = []accessRule{{
		request: func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrEndTxnRequest()
			in.TransactionalID = name
			return in
		},
		needs: allOf(writeTransaction), passes: []int16{unknownProducer},
		code: codeOf(func(out *kmsg.EndTxnResponse) int16 { return out.ErrorCode }),
	}}
	rules[27] = []accessRule{{
		request: func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrWriteTxnMarkersRequest()
			in.Markers = []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: 1 << 40, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: name, Partitions: []int32{0}}}}}
			return in
		},
		needs: anyOf(alterCluster, permission{access.ClusterAction, access.Cluster, noCluster}),
		code:  codeOf(func(out *kmsg.WriteTxnMarkersResponse) int16 { return out.Markers[0].Topics[0].Partitions[0].ErrorCode }),
	}}
	rules[28] = []accessRule{{
		request: func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrTxnOffsetCommitRequest()
			in.TransactionalID, in.Group, in.Generation = name, name, -1
			in.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}}}
			return in
		},
		needs: allOf(writeTransaction, readGroup, readTopic), passes: []int16{unknownProducer},
		code: codeOf(func(out *kmsg.TxnOffsetCommitResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }),
	}}
	rules[61] = []accessRule{{
		request: func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrDescribeProducersRequest()
			in.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: name, Partitions: []int32{0}}}
			return in
		},
		needs: allOf(readTopic),
		code:  codeOf(func(out *kmsg.DescribeProducersResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }),
	}}
	rules[65] = []accessRule{{
		request: func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrDescribeTransactionsRequest()
			in.TransactionalIDs = []string{name}
			return in
		},
		needs: allOf(describeTransaction), passes: []int16{unknownID},
		code: codeOf(func(out *kmsg.DescribeTransactionsResponse) int16 { return out.TransactionStates[0].ErrorCode }),
	}}
	rules[66] = []accessRule{{
		prepare: withTransactionalID,
		request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrListTransactionsRequest() },
		needs:   allOf(permission{access.Describe, access.TransactionalID, hidden}),
		code:    codeOf(func(out *kmsg.ListTransactionsResponse) int16 { return hiddenUnless(len(out.TransactionStates) > 0) }),
	}}
	return rules
}

// withTransactionalID makes sure that there is one.
func withTransactionalID(a *apiTest, name string) {
	in := kmsg.NewPtrInitProducerIDRequest()
	in.SetVersion(4)
	in.TransactionalID, in.TransactionTimeoutMillis = new(name), 60_000
	a.code("init producer id", roundTrip(a, a.conn, in).(*kmsg.InitProducerIDResponse).ErrorCode, 0)
}
