package kafka

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// AlterPartitionReassignments (key 45), versions 0 and 1.
//
// Behaviour: every node has a copy of every partition, so replicas cannot move. A partition that is asked to stay where it is, with
// the same preferred leader, is reassigned at once. Any other target is INVALID_REPLICA_ASSIGNMENT. Null cancels a reassignment, of
// which there is none.
//
// Versions: 1 can forbid a change of the replication factor.

var errNoReassignment = errors.New("no reassignment of the partition is in progress")

func alterPartitionReassignments(r *request, in *kmsg.AlterPartitionAssignmentsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	out.AllowReplicationFactorChange = in.AllowReplicationFactorChange
	out.Topics = r.reassignedTopics(in, func(topic string, p *kmsg.AlterPartitionAssignmentsRequestTopicPartition) error {
		return r.reassign(topic, p, !in.AllowReplicationFactorChange && in.Version >= 1)
	})
	return out
}

// reassignedTopics returns the results of a function for all partitions of a request.
func (r *request) reassignedTopics(in *kmsg.AlterPartitionAssignmentsRequest, reassign func(string, *kmsg.AlterPartitionAssignmentsRequestTopicPartition) error) []kmsg.AlterPartitionAssignmentsResponseTopic {
	topics := []kmsg.AlterPartitionAssignmentsResponseTopic{}
	first := firstTime[topicPartition]()
	for i := range in.Topics {
		t := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		t.Topic = in.Topics[i].Topic
		for j := range in.Topics[i].Partitions {
			asked := &in.Topics[i].Partitions[j]
			if !first(topicPartition{t.Topic, asked.Partition}) {
				continue
			}
			err := reassign(t.Topic, asked)
			p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			p.Partition, p.ErrorCode, p.ErrorMessage = asked.Partition, r.code(err), errorMessage(err)
			t.Partitions = append(t.Partitions, p)
		}
		topics = append(topics, t)
	}
	return topics
}

func (r *request) reassign(name string, p *kmsg.AlterPartitionAssignmentsRequestTopicPartition, keepFactor bool) error {
	b := r.broker()
	topic := b.View().TopicByName(name)
	if _, ok := partitionNumber(topic, p.Partition); !ok {
		return b.Metadata().NotFoundError(apierr.ErrUnknownTopicOrPartition)
	}
	if p.Replicas == nil {
		return errNoReassignment
	}
	current := b.Assignment(topic.Partitions[p.Partition].Shard)
	switch {
	case slices.Equal(p.Replicas, current):
		return nil
	case keepFactor && len(p.Replicas) != len(current):
		return fmt.Errorf("%s-%d has %d replicas: %w", name, p.Partition, len(current), meta.ErrInvalidReplicationFactor)
	}
	return fmt.Errorf("every node has a copy of every partition: %s-%d stays on %v, in this order: %w", name, p.Partition, current, meta.ErrInvalidReplicaAssignment)
}
