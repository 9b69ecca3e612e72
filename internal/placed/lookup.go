package placed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/sleep"
)

// The timestamps for which ListOffsets returns a partition's bounds.
const (
	latest   = -1
	earliest = -2
)

// missingLookups is how often a topic must be missing to count as deleted. A node may not know a new one yet.
const missingLookups = 10

// Partitions returns the partitions of those topics that exist, indexed by their numbers. It waits until
// their leaders have told where they begin and end.
func (w *Writer) Partitions(ctx context.Context, topics ...string) (map[string][]*Partition, error) {
	for attempt := 1; ; attempt++ {
		found, err := w.lookUp(ctx, topics)
		lacksTopic := slices.ContainsFunc(topics, func(name string) bool { return found[name] == nil })
		if isFinal(err) || err == nil && (!lacksTopic || attempt >= missingLookups) {
			return found, err
		}
		if sleep.For(ctx, retryPause) != nil {
			return nil, gaveUp(ctx, err)
		}
	}
}

func (w *Writer) lookUp(ctx context.Context, topics []string) (map[string][]*Partition, error) {
	found, err := w.describe(ctx, topics)
	if err != nil {
		return nil, err
	}
	all := slices.Concat(slices.Collect(maps.Values(found))...)
	err = w.listOffsets(ctx, all, earliest, func(p *Partition, start int64) { p.start, p.nextStart = start, start })
	if err == nil {
		err = w.listOffsets(ctx, all, latest, func(p *Partition, end int64) { p.end, p.next = end, end })
	}
	if err != nil {
		return nil, err
	}
	return found, nil
}

// describe returns new partitions that know only their leaders.
func (w *Writer) describe(ctx context.Context, topics []string) (map[string][]*Partition, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = make([]kmsg.MetadataRequestTopic, len(topics))
	for i := range topics {
		request.Topics[i].Topic = &topics[i]
	}
	response, err := request.RequestWith(ctx, w.kafka)
	if err != nil {
		return nil, err
	}
	found := map[string][]*Partition{}
	for _, t := range response.Topics {
		if t.Topic == nil || t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			continue
		}
		if t.ErrorCode != 0 {
			return nil, fmt.Errorf("describe topic %s: %w", *t.Topic, kerr.ErrorForCode(t.ErrorCode))
		}
		partitions := make([]*Partition, len(t.Partitions))
		for i, p := range t.Partitions {
			partitions[i] = &Partition{Topic: *t.Topic, Number: p.Partition, codecs: &w.codecs, topicID: t.TopicID, leader: p.Leader}
		}
		slices.SortFunc(partitions, func(a, b *Partition) int { return cmp.Compare(a.Number, b.Number) })
		found[*t.Topic] = partitions
	}
	return found, nil
}

// listOffsets visits each partition whose leader responds, and returns an error unless all have.
func (w *Writer) listOffsets(ctx context.Context, partitions []*Partition, timestamp int64, visit func(*Partition, int64)) (failure error) {
	byLeader := map[int32]map[string]map[int32]*Partition{}
	for _, p := range partitions {
		if byLeader[p.leader] == nil {
			byLeader[p.leader] = map[string]map[int32]*Partition{}
		}
		if byLeader[p.leader][p.Topic] == nil {
			byLeader[p.leader][p.Topic] = map[int32]*Partition{}
		}
		byLeader[p.leader][p.Topic][p.Number] = p
	}
	for leader, led := range byLeader {
		failure = cmp.Or(failure, w.askLeader(ctx, leader, led, timestamp, visit))
	}
	return failure
}

// askLeader bypasses the client's routing, whose cached metadata may lack new topics and partitions.
func (w *Writer) askLeader(ctx context.Context, leader int32, led map[string]map[int32]*Partition, timestamp int64, visit func(*Partition, int64)) error {
	if leader < 0 {
		return kerr.LeaderNotAvailable
	}
	request := kmsg.NewPtrListOffsetsRequest()
	for name, partitions := range led {
		topic := kmsg.ListOffsetsRequestTopic{Topic: name}
		for number := range partitions {
			topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: number, CurrentLeaderEpoch: -1, Timestamp: timestamp})
		}
		request.Topics = append(request.Topics, topic)
	}
	response, err := request.RequestWith(ctx, w.kafka.Broker(int(leader)))
	if err != nil {
		return err
	}
	for _, t := range response.Topics {
		for _, listed := range t.Partitions {
			if p := led[t.Topic][listed.Partition]; listed.ErrorCode != 0 {
				err = cmp.Or(err, fmt.Errorf("partition %d of %s: %w", listed.Partition, t.Topic, kerr.ErrorForCode(listed.ErrorCode)))
			} else if p != nil {
				visit(p, listed.Offset)
			}
		}
	}
	return err
}

// refresh looks up the leaders of partitions whose write has failed, and the ends of those that have
// found another one. If that fails too, the next attempt leads here again.
func (w *Writer) refresh(ctx context.Context, failed []*Partition) {
	topics := map[string]bool{}
	for _, p := range failed {
		topics[p.Topic] = true
	}
	found, err := w.describe(ctx, slices.Collect(maps.Keys(topics)))
	if err != nil {
		return
	}
	var moved []*Partition
	for _, p := range failed {
		now := found[p.Topic]
		if int(p.Number) >= len(now) || now[p.Number].topicID != p.topicID {
			if p.missing++; p.missing >= missingLookups {
				p.err = ErrGone
			}
			continue
		}
		if p.leader, p.missing = now[p.Number].leader, 0; errors.Is(p.err, kerr.OutOfOrderSequenceNumber) {
			moved = append(moved, p)
		}
	}
	_ = w.listOffsets(ctx, moved, latest, func(p *Partition, end int64) { p.err = p.confirm(end) })
}
