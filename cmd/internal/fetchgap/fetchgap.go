// Package fetchgap finds the offsets that a consumer of committed records passes without getting
// a record.
//
// franz-go drops aborted records without reporting its position. A reader that wants to stop at an
// offset therefore cannot tell whether records are still to come or only aborted ones were left.
package fetchgap

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Idle is how long a reader should wait for records before it calls End. Its fetches should not
// wait any longer, since End shares their connections.
const Idle = 250 * time.Millisecond

const (
	fetchBytes    = 1 << 20
	readCommitted = 1
)

// End returns the end of the gap that starts at from: no committed record and no transaction
// marker lies between from and the result. End stops looking at limit and at the first error, which
// the caller's own fetches will run into as well.
func End(ctx context.Context, cl *kgo.Client, topic string, partition int32, from, limit int64) int64 {
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	described, err := metadata.RequestWith(ctx, cl)
	if err != nil || len(described.Topics) != 1 {
		return from
	}
	for _, p := range described.Topics[0].Partitions {
		for more := p.Partition == partition && p.Leader >= 0; more && from < limit; {
			from, more = skip(ctx, cl.Broker(int(p.Leader)), topic, described.Topics[0].TopicID, partition, from)
		}
	}
	return min(from, limit)
}

// skip fetches once. It returns how far the gap is known to reach, and whether it may go on.
func skip(ctx context.Context, leader *kgo.Broker, topic string, id [16]byte, partition int32, from int64) (next int64, more bool) {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = partition, from, fetchBytes
	request := kmsg.NewPtrFetchRequest()
	request.MaxBytes, request.IsolationLevel = fetchBytes, readCommitted
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	response, err := request.RequestWith(ctx, leader)
	if err != nil || len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return from, false
	}
	fetched, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		KeepControlRecords: true, Offset: from, IsolationLevel: kgo.ReadCommitted(), Topic: topic, Partition: partition,
	}, &response.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	switch {
	case fetched.Err != nil:
		return from, false
	case len(fetched.Records) > 0:
		return fetched.Records[0].Offset, false
	}
	return next, next > from
}
