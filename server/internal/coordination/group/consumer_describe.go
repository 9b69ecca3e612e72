package group

import (
	"maps"
	"slices"

	"github.com/stela-db/stela/log/record"
)

// consumerState returns the newest state of a group of the newer protocol; nil for any other.
func (g *group) consumerState() *consumerGroup {
	switch {
	case g == nil || g.active != nil:
		return nil
	case g.activeConsumer != nil:
		return &g.activeConsumer.consumerGroup
	default:
		return g.consumer
	}
}

func (m *StateMachine) describeConsumerGroup(r *ConsumerDescribe) (*ConsumerDescription, error) {
	if r.Group == "" {
		return nil, ErrInvalidGroupID
	}
	g := m.groups[r.Group].consumerState()
	if g == nil {
		return nil, ErrGroupNotFound
	}
	d := &ConsumerDescription{State: g.state(), Epoch: g.epoch, Assignor: g.assignor()}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		member := g.members[id]
		assigned := numbers(append(slices.Clone(member.assigned), member.revoked...))
		slices.Sort(assigned)
		d.Members = append(d.Members, DescribedConsumer{
			ID: member.id, InstanceID: member.instanceID, Rack: member.rack, ClientID: member.clientID, ClientHost: member.clientHost,
			Epoch: member.epoch, Topics: member.topics, Expression: member.expression, Assigned: assigned, Target: member.target,
			IsClassic: member.classic != nil,
		})
	}
	return d, nil
}

// describeAsClassic describes a group of the newer protocol to tools that know only the older one.
func (m *StateMachine) describeAsClassic(id string, g *consumerGroup) *DescribeResult {
	d := &DescribeResult{Group: id, State: g.state(), ProtocolType: consumerProtocol}
	if d.State == StateReconciling {
		d.State = StatePreparingRebalance
	}
	if d.State == StateStable {
		d.Protocol = g.assignor()
	}
	topics := m.config.Topics()
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		member := g.members[id]
		d.Members = append(d.Members, DescribedMember{
			ID: member.id, InstanceID: member.instanceID, ClientID: member.clientID, ClientHost: member.clientHost,
			Metadata: appendSubscription(nil, member.topics), Assignment: appendAssignment(nil, 0, topics, numbers(member.assigned)),
		})
	}
	return d
}

// subscribedTopics returns the topics that a group of the newer protocol consumes.
func (m *StateMachine) subscribedTopics(g *consumerGroup) subscription {
	s := subscription{topics: map[string]bool{}}
	topics := m.config.Topics()
	expressions := map[string]bool{}
	for _, member := range g.members {
		for _, topic := range member.topics {
			s.topics[topic] = true
		}
		if member.expression == "" || expressions[member.expression] {
			continue
		}
		expressions[member.expression] = true
		matches, err := topics.Match(member.expression)
		if err != nil {
			return subscription{unknown: true}
		}
		for _, topic := range matches {
			s.topics[topic] = true
		}
	}
	return s
}

// checkCommit returns an error if the client may not commit these offsets. A member may also use an older epoch for
// partitions that it has had since then: its heartbeat and its commit may cross.
func (g *consumerGroup) checkCommit(r *OffsetCommit) error {
	if r.Generation < 0 && len(g.members) == 0 {
		return nil
	}
	member := g.members[r.MemberID]
	if member == nil {
		return ErrUnknownMember
	}
	if r.Generation == member.epoch {
		return nil
	}
	stale := ErrStaleEpoch
	if member.classic != nil {
		stale = ErrIllegalGeneration
	}
	if r.Generation > member.epoch {
		return stale
	}
	for _, topic := range r.Topics {
		for _, p := range topic.Partitions {
			if !member.hadSince(p.Number, r.Generation) {
				return stale
			}
		}
	}
	return nil
}

// hadSince reports whether a member has had a partition in this epoch and ever since.
func (m *consumerMember) hadSince(number record.Partition, epoch int32) bool {
	for _, partitions := range [][]ownedPartition{m.assigned, m.revoked} {
		if i, found := slices.BinarySearchFunc(partitions, ownedPartition{number: number}, compareOwned); found {
			return partitions[i].epoch <= epoch
		}
	}
	return false
}

// checkFetch returns an error if a request that names a member has the wrong epoch.
func (g *consumerGroup) checkFetch(r *OffsetFetch) error {
	if r.MemberID == "" {
		return nil
	}
	member := g.members[r.MemberID]
	switch {
	case member == nil:
		return ErrUnknownMember
	case r.Epoch == member.epoch:
		return nil
	case member.classic != nil:
		return ErrIllegalGeneration
	default:
		return ErrStaleEpoch
	}
}
