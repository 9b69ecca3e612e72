package meta

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
)

// A pendingView applies the records of a request to a fork, so that each topic of the request is checked against those
// before it.
type pendingView struct {
	machine *StateMachine
	records [][]byte
}

// apply adds a record and replays it in the fork.
func (p *pendingView) apply(entry []byte) {
	if err := p.machine.Replay(entry, nil); err != nil {
		panic(fmt.Sprintf("BUG: own metadata record rejected: %v", err))
	}
	p.records = append(p.records, entry)
}

func (m *StateMachine) createTopics(now time.Time, r *CreateTopics) ([][]byte, Response, error) {
	if err := m.checkRequestSize(len(r.Topics), "topics"); err != nil {
		return nil, nil, err
	}
	seen := make(map[string]int, len(r.Topics))
	for i := range r.Topics {
		seen[r.Topics[i].Name]++
	}
	pending := &pendingView{machine: m.Fork()}
	result := &CreateTopicsResult{Topics: make([]CreateTopicResult, len(r.Topics))}
	for i := range r.Topics {
		request, response := &r.Topics[i], &result.Topics[i]
		response.Name = request.Name
		if seen[request.Name] > 1 {
			response.Err = fmt.Errorf("topic %q is in the request more than once: %w", request.Name, ErrInvalidRequest)
			continue
		}
		topic, err := pending.machine.newTopic(now, request)
		if err != nil {
			response.Err = err
			continue
		}
		if isClosed(topic.Configs) {
			topic.Creator = r.Creator
		}
		pending.apply(appendTopic([]byte{recordTopic}, topic))
		response.ID = topic.ID
		response.Partitions = int32(len(topic.Partitions))
		response.ReplicationFactor = int16(m.view.NodeCount())
		response.Set = topic.Configs
	}
	if r.ValidateOnly {
		for i := range result.Topics {
			result.Topics[i].ID = record.TopicID{}
		}
		return nil, result, nil
	}
	return pending.records, result, nil
}

// newTopic returns the requested topic. It makes the same checks as Kafka, in the same order.
func (m *StateMachine) newTopic(now time.Time, r *CreateTopic) (*Topic, error) {
	if m.view.TopicByName(r.Name) != nil {
		return nil, fmt.Errorf("topic %q already exists: %w", r.Name, ErrTopicExists)
	}
	if err := CheckTopicName(r.Name); err != nil {
		return nil, err
	}
	if other := m.view.collidingTopic(r.Name); other != "" {
		return nil, fmt.Errorf("topic %q collides with topic %q: names may not differ in '.' and '_' alone: %w", r.Name, other, ErrInvalidTopic)
	}
	if m.view.IsRegistryTopic(r.Name) {
		r = WithRegistryDefaults(*r)
	}
	count, err := m.partitionCount(r)
	if err != nil {
		return nil, err
	}
	if err := m.checkCount(count, count); err != nil {
		return nil, err
	}
	configs, err := m.newTopicConfigs(r)
	if err != nil {
		return nil, err
	}
	effective := effectiveConfigs(configs)
	if err := checkTags(r, effective); err != nil {
		return nil, err
	}
	if m.view.IsRegistryTopic(r.Name) {
		if err := m.view.checkHoldsSchemas(count, effective); err != nil {
			return nil, err
		}
	}
	if hasTags(effective) {
		count = 1
	}
	return &Topic{
		Name: r.Name, ID: m.newTopicID(), Created: now.UTC().Truncate(time.Millisecond),
		Configs: configs, Marks: marksOf(effective, 0, true), Partitions: m.assignShards(nil, count),
	}, nil
}

// newTopicID returns an unused id that is valid for Kafka's tools: neither zero nor reserved.
func (m *StateMachine) newTopicID() record.TopicID {
	for {
		id := m.config.NewTopicID()
		if binary.BigEndian.Uint64(id[:]) != 0 && m.view.TopicByID(id) == nil {
			return id
		}
	}
}

// partitionCount returns the requested number of partitions, and checks the replication factor.
func (m *StateMachine) partitionCount(r *CreateTopic) (int, error) {
	if len(r.Assignments) > 0 {
		return m.assignedCount(r)
	}
	if r.ReplicationFactor < -1 || r.ReplicationFactor == 0 {
		return 0, fmt.Errorf("replication factor %d, it must be larger than 0, or -1 for the default: %w", r.ReplicationFactor, ErrInvalidReplicationFactor)
	}
	if int(r.ReplicationFactor) > m.view.NodeCount() {
		return 0, fmt.Errorf("replication factor %d, the cluster has %d nodes: %w", r.ReplicationFactor, m.view.NodeCount(), ErrInvalidReplicationFactor)
	}
	if r.Partitions < -1 || r.Partitions == 0 {
		return 0, fmt.Errorf("%d partitions, there must be at least 1, or -1 for the default: %w", r.Partitions, ErrInvalidPartitions)
	}
	if r.Partitions == -1 {
		return int(max(1, parseLong(m.view.BrokerValue(KeyNumPartitions), 1))), nil
	}
	return int(r.Partitions), nil
}

func (m *StateMachine) assignedCount(r *CreateTopic) (int, error) {
	if r.ReplicationFactor != -1 || r.Partitions != -1 {
		return 0, fmt.Errorf("replicas are assigned by hand, so partitions and replication factor must be -1: %w", ErrInvalidRequest)
	}
	seen := make(map[int32]bool, len(r.Assignments))
	for _, a := range r.Assignments {
		if seen[a.Partition] {
			return 0, fmt.Errorf("partition %d is assigned more than once: %w", a.Partition, ErrInvalidReplicaAssignment)
		}
		seen[a.Partition] = true
		if a.Partition < 0 || int(a.Partition) >= len(r.Assignments) {
			return 0, fmt.Errorf("partition %d of %d: numbers must follow each other from 0: %w", a.Partition, len(r.Assignments), ErrInvalidReplicaAssignment)
		}
		if len(a.Nodes) != len(r.Assignments[0].Nodes) {
			return 0, fmt.Errorf("partition %d has %d replicas, others have %d: %w", a.Partition, len(a.Nodes), len(r.Assignments[0].Nodes), ErrInvalidReplicaAssignment)
		}
		if err := m.checkReplicas(a.Partition, a.Nodes); err != nil {
			return 0, err
		}
	}
	return len(r.Assignments), nil
}

func (m *StateMachine) checkReplicas(partition int32, nodes []int32) error {
	if len(nodes) == 0 {
		return fmt.Errorf("partition %d has no replicas: %w", partition, ErrInvalidReplicaAssignment)
	}
	for i, node := range nodes {
		if slices.Contains(nodes[:i], node) {
			return fmt.Errorf("partition %d has two replicas on node %d: %w", partition, node, ErrInvalidReplicaAssignment)
		}
		if m.view.Broker(node) == nil {
			return fmt.Errorf("partition %d has a replica on node %d, which is not a broker: %w", partition, node, ErrInvalidReplicaAssignment)
		}
	}
	return nil
}

// checkCount checks the limits for a topic that gets added partitions and then has count.
func (m *StateMachine) checkCount(count, added int) error {
	if count > m.config.MaxTopicPartitions {
		return fmt.Errorf("%d partitions, a topic may have %d: %w", count, m.config.MaxTopicPartitions, ErrInvalidPartitions)
	}
	if m.view.partitions+added > m.config.MaxPartitions {
		return fmt.Errorf("%d more partitions, the cluster has %d and may have %d: %w", added, m.view.partitions, m.config.MaxPartitions, ErrPolicyViolation)
	}
	if uint64(m.view.nextPartition)+uint64(added) > maxPartition {
		return fmt.Errorf("%d more partitions, all %d numbers are used up: %w", added, uint64(maxPartition), ErrPolicyViolation)
	}
	return nil
}

// assignShards returns count new partitions for a topic that has the existing ones. Each goes to the
// shard with the fewest partitions of this topic, so that all leaders share the topic's load. Among
// those, it goes to the shard with the fewest partitions of all topics.
func (m *StateMachine) assignShards(existing []PartitionInfo, count int) []PartitionInfo {
	load := m.view.partitionsPerShard
	var own [len(load)]int32
	for _, p := range existing {
		own[p.Shard]++
	}
	partitions := make([]PartitionInfo, count)
	for i := range partitions {
		shard := 1
		for s := 2; s <= m.dataShards; s++ {
			if own[s] < own[shard] || own[s] == own[shard] && load[s] < load[shard] {
				shard = s
			}
		}
		own[shard]++
		load[shard]++
		partitions[i] = PartitionInfo{Partition: record.Partition(m.view.nextPartition) + record.Partition(i), Shard: record.Shard(shard)}
	}
	return partitions
}

// newTopicConfigs returns the configs to store for a new topic: those of the request, and defaults for event stores.
func (m *StateMachine) newTopicConfigs(r *CreateTopic) (map[string]string, error) {
	configs := make(map[string]string, len(r.Configs))
	for _, c := range r.Configs {
		if c.Value == nil {
			return nil, fmt.Errorf("config %s of topic %q has no value: %w", c.Name, r.Name, ErrInvalidConfig)
		}
		if _, twice := configs[c.Name]; twice {
			return nil, fmt.Errorf("config %s of topic %q is given more than once: %w", c.Name, r.Name, ErrInvalidConfig)
		}
		configs[c.Name] = *c.Value
	}
	asked, configs := configs, withInherited(configs)
	if isClosed(configs) && IsInternal(r.Name) {
		return nil, fmt.Errorf("topic %q is internal, so it cannot have %s; copy to another name: %w", r.Name, KeyCopySource, ErrInvalidConfig)
	}
	if _, set := configs[KeyEventStore]; !set && (hasTags(configs) || m.isEventStoreName(r.Name) && !takesDeadLetters(configs)) {
		configs[KeyEventStore] = "true"
	}
	if isEventStore(configs) {
		if err := checkNoRetention(r.Name, asked); err != nil {
			return nil, err
		}
		configs = withoutRetention(configs)
	}
	if err := m.checkConfigs(ResourceTopic, configs, nil); err != nil {
		return nil, err
	}
	return configsToStore(asked, configs), m.checkTiering(r.Name, nil, configs)
}
