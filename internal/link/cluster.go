package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// requestTimeout bounds a request without records. The next round repeats what has failed.
	requestTimeout = 10 * time.Second
	// topicsPerRequest keeps responses with configs small.
	topicsPerRequest = 200
	// unknown stands for an offset that a partition's leader has not reported.
	unknown = -1

	readCommitted = 1
)

// A cluster is either side of a link.
type cluster struct {
	name  string // for messages
	kafka *kgo.Client
	admin *kadm.Client
	sizes fetchSizes
}

func newCluster(name string, kafka *kgo.Client) *cluster {
	return &cluster{name: name, kafka: kafka, admin: kadm.NewClient(kafka)}
}

// A catalog lists a cluster's topics.
type catalog struct {
	id      string
	brokers int
	topics  map[string]*topic
}

// noTopicID is the id of all topics in a cluster whose protocol is older than that of Kafka 2.8.
var noTopicID [16]byte

// A topic is what one cluster has reported about a topic.
type topic struct {
	name       string
	id         [16]byte
	partitions []*partition
	configs    configs // nil until describeConfigs has succeeded
	err        error   // why the topic or its configs are unavailable
}

type partitionName struct {
	topic  string
	number int32
}

// A location says where to fetch a partition. It changes with every election.
type location struct {
	partitionName
	topicID       [16]byte
	leader, epoch int32
}

type partition struct {
	location
	start, stable, end int64 // stable is the start of the oldest open transaction, or the end.
}

// catalog bypasses the client's cache, in which a recreated topic would keep its id.
func (c *cluster) catalog(ctx context.Context) (*catalog, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.kafka)
	if err != nil {
		return nil, fmt.Errorf("list the topics of %s: %w", c.name, err)
	}
	if response.ClusterID == nil || *response.ClusterID == "" {
		return nil, fmt.Errorf("%s reports no cluster id; wait until it has started", c.name)
	}
	found := &catalog{id: *response.ClusterID, brokers: len(response.Brokers), topics: map[string]*topic{}}
	for _, listed := range response.Topics {
		if listed.IsInternal || listed.Topic == nil {
			continue
		}
		t := &topic{name: *listed.Topic, id: listed.TopicID, err: kerr.ErrorForCode(listed.ErrorCode)}
		for number := range int32(len(listed.Partitions)) {
			t.partitions = append(t.partitions, &partition{location{partitionName{t.name, number}, t.id, -1, -1}, unknown, unknown, unknown})
		}
		for _, described := range listed.Partitions {
			if p := t.partition(described.Partition); p != nil {
				p.leader, p.epoch = described.Leader, described.LeaderEpoch
			}
		}
		found.topics[t.name] = t
	}
	return found, nil
}

// partition returns nil if the topic or the partition does not exist.
func (t *topic) partition(number int32) *partition {
	if t == nil || number < 0 || int(number) >= len(t.partitions) {
		return nil
	}
	return t.partitions[number]
}

func (c *cluster) listStarts(ctx context.Context, topics []*topic) {
	c.listOffsets(ctx, topics, -2, 0, func(p *partition, offset int64) { p.start = offset })
}

// startOf returns a partition's current start, or unknown.
func (c *cluster) startOf(ctx context.Context, at location) int64 {
	wanted := &partition{location: at, start: unknown}
	leaderless := slices.Repeat([]*partition{{leader: -1}}, int(at.number))
	c.listStarts(ctx, []*topic{{name: at.topic, partitions: append(leaderless, wanted)}})
	return wanted.start
}

func (c *cluster) listStableEnds(ctx context.Context, topics []*topic) {
	c.listOffsets(ctx, topics, -1, readCommitted, func(p *partition, offset int64) { p.stable = offset })
}

func (c *cluster) listEnds(ctx context.Context, topics []*topic) {
	c.listOffsets(ctx, topics, -1, 0, func(p *partition, offset int64) { p.end = offset })
}

// listOffsets asks each leader once, so that a broker that is down delays only its own partitions.
// Their offsets stay unknown.
func (c *cluster) listOffsets(ctx context.Context, topics []*topic, timestamp int64, isolation int8, set func(*partition, int64)) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	requests, named := map[int32]*kmsg.ListOffsetsRequest{}, map[string]*topic{}
	for _, t := range topics {
		named[t.name] = t
		for _, p := range t.partitions {
			if p.leader < 0 {
				continue
			}
			if requests[p.leader] == nil {
				requests[p.leader] = kmsg.NewPtrListOffsetsRequest()
			}
			request, wanted := requests[p.leader], kmsg.NewListOffsetsRequestTopicPartition()
			if n := len(request.Topics); n == 0 || request.Topics[n-1].Topic != t.name {
				request.Topics = append(request.Topics, kmsg.ListOffsetsRequestTopic{Topic: t.name})
			}
			wanted.Partition, wanted.CurrentLeaderEpoch, wanted.Timestamp = p.number, p.epoch, timestamp
			last := &request.Topics[len(request.Topics)-1]
			last.Partitions = append(last.Partitions, wanted)
		}
	}
	var asking sync.WaitGroup
	for leader, request := range requests {
		request.IsolationLevel = isolation
		asking.Go(func() {
			response, err := request.RequestWith(ctx, c.kafka.Broker(int(leader)))
			if err != nil {
				return
			}
			for _, t := range response.Topics {
				for _, listed := range t.Partitions {
					if p := named[t.Topic].partition(listed.Partition); p != nil && listed.ErrorCode == 0 {
						set(p, listed.Offset)
					}
				}
			}
		})
	}
	asking.Wait()
}

// withMessage prefers a broker's own words to the general description of its error code.
func withMessage(err error, message *string) error {
	code, ok := errors.AsType[*kerr.Error](err)
	if !ok || message == nil || *message == "" {
		return err
	}
	return &kerr.Error{Message: code.Message, Code: code.Code, Retriable: code.Retriable, Description: *message}
}

// isRejection reports whether a broker has responded with an error that a retry would repeat.
func isRejection(err error) bool {
	code, ok := errors.AsType[*kerr.Error](err)
	return ok && !code.Retriable
}
