package meta

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/log/record"
)

func (m *StateMachine) deleteTopics(r *DeleteTopics) ([][]byte, Response, error) {
	if err := m.checkRequestSize(len(r.Topics), "topics"); err != nil {
		return nil, nil, err
	}
	seen := make(map[record.TopicID]int, len(r.Topics))
	topics := make([]*Topic, len(r.Topics))
	for i, ref := range r.Topics {
		if topics[i] = m.resolve(ref); topics[i] != nil {
			seen[topics[i].ID]++
		}
	}
	allowed, _ := parseBool(m.view.BrokerValue(KeyDeleteTopicEnable))
	var records [][]byte
	result := &DeleteTopicsResult{Topics: make([]DeleteTopicResult, len(r.Topics))}
	for i, ref := range r.Topics {
		response := &result.Topics[i]
		response.TopicRef = ref
		switch topic := topics[i]; {
		case topic == nil && ref.Name != "":
			response.Err = fmt.Errorf("topic %q: %w", ref.Name, ErrUnknownTopic)
		case topic == nil:
			response.Err = fmt.Errorf("topic id %x: %w", ref.ID, ErrUnknownTopicID)
		case seen[topic.ID] > 1:
			response.Err = fmt.Errorf("topic %q is in the request more than once: %w", topic.Name, ErrInvalidRequest)
		case r.OnlyClosed && !isClosed(topic.Configs):
			response.Err = fmt.Errorf("topic %q has been opened, so it may have records that its source lacks: %w", topic.Name, ErrPolicyViolation)
		case m.view.IsRegistryTopic(topic.Name) && !isClosed(topic.Configs): // A copy has nothing that its source lacks.
			response.Err = errRegistryTopic
		case !allowed:
			response.Err = fmt.Errorf("topic %q: %s is false: %w", topic.Name, KeyDeleteTopicEnable, ErrDeletionDisabled)
		default:
			response.TopicRef = TopicRef{Name: topic.Name, ID: topic.ID}
			records = append(records, append([]byte{recordDelete}, topic.ID[:]...))
		}
	}
	return records, result, nil
}

func (m *StateMachine) resolve(ref TopicRef) *Topic {
	if ref.Name != "" {
		return m.view.TopicByName(ref.Name)
	}
	return m.view.TopicByID(ref.ID)
}

func (m *StateMachine) createPartitions(r *CreatePartitions) ([][]byte, Response, error) {
	if err := m.checkRequestSize(len(r.Topics), "topics"); err != nil {
		return nil, nil, err
	}
	seen := make(map[string]int, len(r.Topics))
	for i := range r.Topics {
		seen[r.Topics[i].Name]++
	}
	pending := &pendingView{machine: m.Fork()}
	result := &CreatePartitionsResult{Topics: make([]AddPartitionsResult, len(r.Topics))}
	for i := range r.Topics {
		request, response := &r.Topics[i], &result.Topics[i]
		response.Name = request.Name
		if seen[request.Name] > 1 {
			response.Err = fmt.Errorf("topic %q is in the request more than once: %w", request.Name, ErrInvalidRequest)
			continue
		}
		entry, err := pending.machine.addPartitions(request)
		if err != nil {
			response.Err = err
			continue
		}
		pending.apply(entry)
	}
	if r.ValidateOnly {
		return nil, result, nil
	}
	return pending.records, result, nil
}

func (m *StateMachine) addPartitions(r *AddPartitions) ([]byte, error) {
	topic := m.view.TopicByName(r.Name)
	if topic == nil {
		return nil, fmt.Errorf("topic %q: %w", r.Name, ErrUnknownTopic)
	}
	has, wants := len(topic.Partitions), int(r.Count)
	added := wants - has
	switch {
	case added == 0:
		return nil, fmt.Errorf("topic %q already has %d partitions: %w", r.Name, has, ErrInvalidPartitions)
	case added < 0:
		return nil, fmt.Errorf("topic %q has %d partitions, %d would not be more: %w", r.Name, has, wants, ErrInvalidPartitions)
	case m.view.IsRegistryTopic(r.Name):
		return nil, errRegistryTopic
	case topic.Options.EventStore:
		return nil, fmt.Errorf("topic %q is an event store: its streams are found by key, so its partitions stay %d: %w", r.Name, has, ErrPolicyViolation)
	}
	if len(r.Assignments) > 0 {
		if len(r.Assignments) != added {
			return nil, fmt.Errorf("%d partitions are added to topic %q, %d are assigned: %w", added, r.Name, len(r.Assignments), ErrInvalidReplicaAssignment)
		}
		for i, nodes := range r.Assignments {
			if err := m.checkReplicas(int32(has+i), nodes); err != nil {
				return nil, err
			}
		}
	}
	if err := m.checkCount(wants, added); err != nil {
		return nil, err
	}
	entry := append([]byte{recordAddPartitions}, topic.ID[:]...)
	partitions := m.assignShards(topic.Partitions, added)
	entry = binary.AppendUvarint(entry, uint64(added))
	entry = binary.AppendUvarint(entry, uint64(partitions[0].Partition))
	for _, p := range partitions {
		entry = append(entry, byte(p.Shard))
	}
	return entry, nil
}
