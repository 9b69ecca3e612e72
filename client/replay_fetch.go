package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	replayFetchBytes = 4 << 20
	// minReplayPartitionBytes is the least share of a fetch that a partition gets.
	minReplayPartitionBytes = 256 << 10
	// replayWaitMillis is how long a fetch waits for an open transaction.
	replayWaitMillis = 500
	readCommitted    = 1
)

// A span is the offsets of a partition that a replay has not fetched yet.
type span struct {
	topic     string
	topicID   [16]byte // as of the first fetch, so that a recreated topic is an error
	partition int32
	epoch     int32 // of the leader, so that no fetch reaches a restored cluster unnoticed
	next, end int64
	length    int64 // the number of offsets at the start
}

func (s *span) isDone() bool { return s.next >= s.end }

// left returns the fraction that is still to be fetched.
func (s *span) left() float64 { return float64(s.end-s.next) / float64(s.length) }

func (s *span) failed(err error) error {
	if errors.Is(err, kerr.OffsetOutOfRange) {
		err = fmt.Errorf("%w: %w", ErrOutOfRange, err)
	}
	return fmt.Errorf("fetch %s partition %d: %w", s.topic, s.partition, err)
}

// spansByLeader groups spans by the node that leads them. If some have no leader, it returns the
// others and the reason.
func (r *replay) spansByLeader(ctx context.Context, k *kgo.Client, spans []*span) (map[int32][]*span, error) {
	request, wanted := kmsg.NewPtrMetadataRequest(), map[string]map[int32]*span{}
	for _, s := range spans {
		if wanted[s.topic] == nil {
			wanted[s.topic] = map[int32]*span{}
			request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &s.topic})
		}
		wanted[s.topic][s.partition] = s
	}
	response, err := r.histories.metadata(ctx, k, request)
	if err != nil {
		return nil, err
	}
	if r.histories.accepted.Load() != r.histories.latest.Load() {
		return nil, ErrLostHistory
	}
	byLeader := map[int32][]*span{}
	for _, topic := range response.Topics {
		if topic.Topic == nil {
			continue
		}
		leaders := map[int32]int32{}
		for _, p := range topic.Partitions {
			leaders[p.Partition] = p.Leader
			if s := wanted[*topic.Topic][p.Partition]; s != nil {
				s.epoch = p.LeaderEpoch
			}
		}
		for _, s := range wanted[*topic.Topic] {
			switch leader, exists := leaders[s.partition]; {
			case !exists:
				err = s.failed(cmp.Or[error](kerr.ErrorForCode(topic.ErrorCode), kerr.UnknownTopicOrPartition))
			case leader < 0:
				err = cmp.Or(err, s.failed(kerr.LeaderNotAvailable))
			default:
				s.topicID = cmp.Or(s.topicID, topic.TopicID)
				byLeader[leader] = append(byLeader[leader], s)
			}
		}
	}
	return byLeader, err
}

// fetchSpans fetches spans from their leader until all are done or one fails.
func fetchSpans(ctx context.Context, leader *kgo.Broker, spans []*span, out chan<- []fetched) error {
	decompressor := kgo.DefaultDecompressor()
	for len(spans) > 0 {
		parts, err := fetchOnce(ctx, leader, spans, decompressor)
		select {
		case out <- parts:
		case <-ctx.Done():
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		// The spans that lag go first, where they are sure of room and may exceed their share. Events that
		// were written together then arrive together, so a fold of several topics still has their rows at hand.
		spans = slices.DeleteFunc(spans, (*span).isDone)
		slices.SortFunc(spans, func(a, b *span) int { return cmp.Compare(b.left(), a.left()) })
	}
	return nil
}

// fetchOnce sends one request and advances the spans. It may return data along with an error.
func fetchOnce(ctx context.Context, leader *kgo.Broker, spans []*span, decompressor kgo.Decompressor) (parts []fetched, err error) {
	type key struct {
		topic     string // in older versions of the response
		topicID   [16]byte
		partition int32
	}
	request, asked := kmsg.NewPtrFetchRequest(), map[key]*span{}
	request.MinBytes, request.MaxBytes, request.MaxWaitMillis, request.IsolationLevel = 1, replayFetchBytes, replayWaitMillis, readCommitted
	var remaining float64
	for _, s := range spans {
		remaining += float64(s.end - s.next)
	}
	for i, s := range spans {
		if i == 0 || s.topic != spans[i-1].topic {
			request.Topics = append(request.Topics, kmsg.FetchRequestTopic{Topic: s.topic, TopicID: s.topicID})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = s.partition, s.next, int32(max(replayFetchBytes*float64(s.end-s.next)/remaining, minReplayPartitionBytes))
		p.CurrentLeaderEpoch = s.epoch
		topic := &request.Topics[len(request.Topics)-1]
		topic.Partitions = append(topic.Partitions, p)
		asked[key{topic: s.topic, partition: s.partition}], asked[key{topicID: s.topicID, partition: s.partition}] = s, s
	}
	response, err := request.RequestWith(ctx, leader)
	if err != nil {
		return nil, err
	}
	err = kerr.ErrorForCode(response.ErrorCode)
	for _, topic := range response.Topics {
		for i := range topic.Partitions {
			s := asked[key{topic.Topic, topic.TopicID, topic.Partitions[i].Partition}]
			if s == nil {
				continue
			}
			part, partErr := newFetched(*s, &topic.Partitions[i], decompressor)
			if partErr != nil {
				err = cmp.Or(err, s.failed(partErr))
			} else if part.end > s.next {
				parts, s.next = append(parts, part), part.end
			}
		}
	}
	return parts, err
}
