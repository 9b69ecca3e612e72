package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/patience"
)

// ListOffsets (key 2), versions 1 to 11.
//
// Behaviour: returns the first offset whose record has the requested timestamp or a later one. Special
// timestamps are -1 for the end of the log, -2 for its start, -3 for the record with the
// latest timestamp, -4 for the first local record, -5 for the last one in the tier and -6 for the next one
// to upload. With isolation level read_committed, the log ends at the last stable offset. The replica id is
// ignored: some clients omit it, which sends 0.
//
// Versions: 4 adds leader epochs; 6 is flexible; 7, 8 and 9 add -3, -4 and -5; 10 adds a timeout for
// the tier; 11 adds -6.

// maxColdLookup bounds the wait for the tier, which holds up the connection. franz-go gives up after 10 seconds.
const maxColdLookup = 5 * time.Second

// An offsetLookup is one partition of a request.
type offsetLookup struct {
	topic     string
	in        *kmsg.ListOffsetsRequestTopicPartition
	out       *kmsg.ListOffsetsResponseTopicPartition
	confirmed broker.LeadershipChecks
}

func listOffsets(r *request, in *kmsg.ListOffsetsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ListOffsetsResponse)
	confirmed := broker.LeadershipChecks{}
	var lookups []offsetLookup
	for i := range in.Topics {
		topic := kmsg.NewListOffsetsResponseTopic()
		topic.Topic, topic.Partitions = in.Topics[i].Topic, make([]kmsg.ListOffsetsResponseTopicPartition, len(in.Topics[i].Partitions))
		for j := range topic.Partitions {
			p, response := &in.Topics[i].Partitions[j], &topic.Partitions[j]
			response.Default()
			response.Partition = p.Partition
			lookups = append(lookups, offsetLookup{topic.Topic, p, response, confirmed})
		}
		out.Topics = append(out.Topics, topic)
	}
	wait := maxColdLookup
	if in.Version >= 10 && in.TimeoutMillis > 0 {
		wait = min(wait, time.Duration(in.TimeoutMillis)*time.Millisecond)
	}
	errs := broker.LookUpEach(patience.For(r.ctx, wait), len(lookups), func(ctx context.Context, i int) error {
		l := &lookups[i]
		listed, err := listOffset(ctx, r, l.confirmed, l.topic, l.in, in.IsolationLevel == 1)
		if err == nil {
			l.out.Offset, l.out.Timestamp, l.out.LeaderEpoch = int64(listed.Offset), listed.Timestamp, listed.LeaderEpoch
		}
		l.confirmed = nil // A repetition runs in parallel with others, so it cannot share the map.
		return err
	})
	for i, err := range errs {
		lookups[i].out.ErrorCode = r.recordCode(err, partitionErrorCode(err))
	}
	return out
}

func listOffset(ctx context.Context, r *request, confirmed broker.LeadershipChecks, topic string, in *kmsg.ListOffsetsRequestTopicPartition, committed bool) (broker.ListedOffset, error) {
	none := broker.ListedOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}
	partition, err := r.broker().Partition(topic, in.Partition)
	if err != nil {
		return none, err
	}
	if err := checkLeaderEpoch(r.broker(), partition.ID(), in.CurrentLeaderEpoch); err != nil {
		return none, err
	}
	timestamp := in.Timestamp
	if timestamp < broker.TimestampNextUpload {
		return none, errTimestampKind
	}
	if committed {
		return r.broker().ListStableOffsets(ctx, confirmed, partition, timestamp)
	}
	return r.broker().ListOffsets(ctx, confirmed, partition, timestamp)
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
