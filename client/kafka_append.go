package client

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// maxKafkaAppendBytes bounds an append through the Kafka API. Larger ones use HTTP.
	maxKafkaAppendBytes = 1 << 20
	// kafkaAppendTimeout bounds an append through the Kafka API.
	kafkaAppendTimeout = 10 * time.Second
	// kafkaAppendBackoff is how long the Kafka API is not used after a failure.
	kafkaAppendBackoff = time.Second
	// maxUnseen bounds the events in a ConflictError, as the HTTP API does.
	maxUnseen = 20
)

// A kafkaAppender appends through the Kafka API: concurrent appends to streams on one node share a request and a
// connection. It handles success and conflicts. After anything else the caller retries with the same event ids over
// HTTP, which has detailed errors.
type kafkaAppender struct {
	client *Client
	// pending has the memory of appends whose result is known. After an unknown outcome the request may still be under way.
	pending sync.Pool

	mu         sync.Mutex // guards the rest
	kafka      *kgo.Client
	leaders    map[string]*topicLeaders // by topic
	batchers   map[int32]*nodeBatcher   // by node
	retryAfter time.Time                // the Kafka API is not used before
	closed     bool                     // and must not connect again
}

// topicLeaders caches the leader of each partition of a topic.
type topicLeaders struct {
	leaders     []int32
	partitioner kgo.TopicPartitioner
}

// append makes one attempt to store the events, and returns what is known about it.
func (k *kafkaAppender) append(ctx context.Context, s *Stream, expected Expected, events []Event) (at AppendResult, conflict *ConflictError, known outcome) {
	pending, _ := k.pending.Get().(*pendingAppend)
	if pending == nil {
		pending = &pendingAppend{result: make(chan appendResult, 1)}
	}
	var err error
	if pending.batch, err = encodeBatch(pending.batch[:0], s.key, events, time.Now()); err != nil || len(pending.batch) > maxKafkaAppendBytes {
		return at, nil, outcomeNotStored //nolint:nilerr // the HTTP API explains the error
	}
	topic := k.topicLeaders(ctx, s.topic)
	if topic == nil {
		return at, nil, outcomeNotStored
	}
	pending.key.Key = append(pending.key.Key[:0], s.key...)
	at.Partition = int32(topic.partitioner.Partition(&pending.key, len(topic.leaders)))
	pending.topic, pending.partition, pending.expected = s.topic, at.Partition, expected
	pending.history = k.client.histories.accepted.Load()
	result := k.appendOnNode(ctx, topic.leaders[at.Partition], pending)
	if result.outcome.isFinal() {
		k.pending.Put(pending)
	}
	switch result.outcome {
	case outcomeStored:
		at.FirstVersion, at.LastVersion = result.version, result.version+int64(len(events))-1
		at.FirstOffset, at.Duplicate = result.offset, result.duplicate
	case outcomeConflict:
		conflict := &ConflictError{Topic: s.topic, Key: s.key, Expected: expected, Actual: result.version}
		k.addUnseen(ctx, s, conflict)
		return at, conflict, outcomeConflict
	case outcomeUnknown, outcomeNotStored:
	}
	return at, nil, result.outcome
}

// addUnseen reads the events that the writer has not seen. It leaves them out after an error, and if they are cold.
func (k *kafkaAppender) addUnseen(ctx context.Context, s *Stream, conflict *ConflictError) {
	if k.client.config.WithoutUnseen || conflict.Expected < ExpectNone || conflict.Actual <= int64(conflict.Expected) {
		return
	}
	events, version, err := s.warm().Read(ctx, ReadRequest{From: int64(conflict.Expected) + 1, Limit: maxUnseen})
	if err == nil {
		conflict.Unseen, conflict.Actual = events, max(conflict.Actual, version)
	}
}

// topicLeaders returns the leaders of the topic's partitions, nil if they are not known.
func (k *kafkaAppender) topicLeaders(ctx context.Context, name string) *topicLeaders {
	k.mu.Lock()
	if topic := k.leaders[name]; topic != nil || k.closed || time.Now().Before(k.retryAfter) {
		k.mu.Unlock()
		return topic
	}
	if k.kafka == nil {
		kafka, err := k.client.kafka(kgo.RequestRetries(0))
		if err != nil {
			k.mu.Unlock()
			return nil
		}
		k.kafka, k.leaders, k.batchers = kafka, map[string]*topicLeaders{}, map[int32]*nodeBatcher{}
	}
	kafka := k.kafka
	k.mu.Unlock()
	topic, reached := k.fetchLeaders(ctx, kafka, name)
	if topic == nil {
		k.invalidate(name, !reached)
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.kafka == kafka {
		k.leaders[name] = topic
	}
	return topic
}

// fetchLeaders requests the topic's leaders. It returns nil if a partition has none.
func (k *kafkaAppender) fetchLeaders(ctx context.Context, kafka *kgo.Client, name string) (topic *topicLeaders, reached bool) {
	ctx, cancel := context.WithTimeout(ctx, kafkaAppendTimeout)
	defer cancel()
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	response, err := k.client.histories.metadata(ctx, kafka, request)
	if err != nil {
		return nil, false
	}
	if len(response.Topics) != 1 || response.Topics[0].ErrorCode != 0 || len(response.Topics[0].Partitions) == 0 {
		return nil, true
	}
	partitions := response.Topics[0].Partitions
	topic = &topicLeaders{leaders: make([]int32, len(partitions)), partitioner: kgo.StickyKeyPartitioner(nil).ForTopic(name)}
	for _, p := range partitions {
		if p.Leader < 0 || int(p.Partition) >= len(partitions) || p.Partition < 0 {
			return nil, true
		}
		topic.leaders[p.Partition] = p.Leader
	}
	return topic, true
}

// invalidate drops the topic's cached leaders and, if the Kafka API failed, stops using it for a while.
func (k *kafkaAppender) invalidate(name string, failed bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.leaders, name)
	if failed {
		k.retryAfter = time.Now().Add(kafkaAppendBackoff)
	}
}

func (k *kafkaAppender) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.kafka != nil {
		k.kafka.Close()
	}
	k.kafka, k.leaders, k.batchers, k.closed = nil, nil, nil, true
}
