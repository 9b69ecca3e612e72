package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

// ElectLeaders (key 43), versions 0 to 2.
//
// Behaviour: makes the first replica of each partition its leader, and returns when it leads. Partitions of one shard have the same
// leader, so those that the request does not name move along. Null instead of topics means all partitions; of these, the response
// leaves out those that need no election. Only a replica with every committed record can lead, so an unclean election never helps.
//
// Versions: 1 adds the type of election and an error code for the request; 2 is flexible.

const (
	preferredElection = 0
	uncleanElection   = 1
)

var (
	errElectionType      = errors.New("an election is either preferred or unclean")
	errElectionNotNeeded = errors.New("the partition has the leader that was asked for")
	errPreferredLeader   = errors.New("the preferred leader cannot lead now")
	errNoEligibleLeader  = errors.New("no replica that can lead is available")
)

func electLeaders(r *request, in *kmsg.ElectLeadersRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ElectLeadersResponse)
	out.Topics = []kmsg.ElectLeadersResponseTopic{}
	if in.ElectionType != preferredElection && in.ElectionType != uncleanElection {
		err := fmt.Errorf("type %d: %w", in.ElectionType, errElectionType)
		out.ErrorCode = r.code(err)
		out.Topics = r.failedElections(in, err)
		return out
	}
	ctx, cancel := r.timeout(in.TimeoutMillis)
	defer cancel()
	e := election{request: r, ctx: ctx, unclean: in.ElectionType == uncleanElection, results: map[record.Shard]error{}}
	if in.Topics == nil {
		for topic := range r.broker().View().Topics() {
			t := kmsg.NewElectLeadersResponseTopic()
			t.Topic = topic.Name
			for i := range topic.Partitions {
				if err := e.elect(topic.Partitions[i].Shard); !errors.Is(err, errElectionNotNeeded) {
					if !r.reserveResponse(structBytes / 4) {
						return nil
					}
					t.Partitions = append(t.Partitions, r.electedPartition(int32(i), err))
				}
			}
			if len(t.Partitions) > 0 {
				out.Topics = append(out.Topics, t)
			}
		}
		return out
	}
	first := firstTime[topicPartition]()
	for i := range in.Topics {
		t := kmsg.NewElectLeadersResponseTopic()
		t.Topic = in.Topics[i].Topic
		topic := r.broker().View().TopicByName(t.Topic)
		for _, number := range in.Topics[i].Partitions {
			if !first(topicPartition{t.Topic, number}) {
				continue
			}
			err := r.broker().Metadata().NotFoundError(apierr.ErrUnknownTopicOrPartition)
			if _, ok := partitionNumber(topic, number); ok {
				err = e.elect(topic.Partitions[number].Shard)
			}
			t.Partitions = append(t.Partitions, r.electedPartition(number, err))
		}
		out.Topics = append(out.Topics, t)
	}
	return out
}

func (r *request) electedPartition(number int32, err error) kmsg.ElectLeadersResponseTopicPartition {
	p := kmsg.NewElectLeadersResponseTopicPartition()
	p.Partition, p.ErrorCode, p.ErrorMessage = number, r.code(err), errorMessage(err)
	return p
}

// failedElections returns the same error for all partitions of a request.
func (r *request) failedElections(in *kmsg.ElectLeadersRequest, err error) []kmsg.ElectLeadersResponseTopic {
	topics := []kmsg.ElectLeadersResponseTopic{}
	for i := range in.Topics {
		t := kmsg.NewElectLeadersResponseTopic()
		t.Topic = in.Topics[i].Topic
		for _, number := range in.Topics[i].Partitions {
			t.Partitions = append(t.Partitions, r.electedPartition(number, err))
		}
		topics = append(topics, t)
	}
	return topics
}

// An election elects the leaders of shards, each once, however many of its partitions a request names.
type election struct {
	*request
	ctx     context.Context
	unclean bool
	results map[record.Shard]error
}

func (e *election) elect(id record.Shard) error {
	result, done := e.results[id]
	if !done {
		result = e.electShard(id)
		e.results[id] = result
	}
	return result
}

func (e *election) electShard(id record.Shard) error {
	b := e.broker()
	leader, _ := b.ShardLeader(id)
	switch {
	case e.unclean && leader < 0:
		return errNoEligibleLeader
	case e.unclean:
		return errElectionNotNeeded
	}
	err := b.ElectPreferredLeader(e.ctx, id) // It also keeps a preferred leader in place.
	if leader == b.PreferredLeader(id) {
		return errElectionNotNeeded
	}
	if errors.Is(err, apierr.ErrLeaderNotAvailable) {
		return fmt.Errorf("%w: %w", errPreferredLeader, err)
	}
	return err
}
