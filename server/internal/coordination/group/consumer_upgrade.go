package group

import (
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
)

// A group changes to the newer protocol when the first client joins with it, also while members of the older one are in it: they
// go on as members of the new group. It changes back when it is empty and a client joins with the older protocol.

// upgrade turns a group of the older protocol into one of the newer.
func (m *StateMachine) upgrade(now time.Time, id string, e *group) (consumerRequest, error) {
	if e.active == nil {
		m.activate(id, e, now)
	}
	g := e.active
	if g.unappliedRecords > 0 {
		return consumerRequest{}, ErrNotReady // what is stored would replace the new state
	}
	topics := m.config.Topics()
	members := make([]*consumerMember, 0, len(g.members))
	for _, member := range g.sortedMembers() {
		upgraded, ok := member.upgrade(g, topics)
		if !ok || g.protocolType != consumerProtocol {
			return consumerRequest{}, ErrGroupNotFound // as Kafka answers
		}
		members = append(members, upgraded)
	}
	gr := m.newGroupRequest(now, g)
	for _, member := range g.sortedMembers() {
		gr.respondJoin(member, &JoinResult{MemberID: member.id, Generation: NoGeneration}, ErrRebalanceInProgress)
		gr.respondSync(member, &SyncResult{}, ErrRebalanceInProgress)
		m.timers.cancel(member.session)
	}
	for pending := range g.pendingJoin {
		gr.dropPending(pending)
	}
	m.timers.cancel(g.join)
	m.timers.cancel(g.sync)
	g.bytes.clear()
	e.active = nil
	cr := m.activateConsumer(id, e, now)
	cr.group.epoch = max(cr.group.epoch, g.generation)
	cr.group.headerChanged = true
	for _, member := range members {
		cr.put(member)
		cr.startSession(member)
	}
	return cr, nil
}

// upgrade returns the member as one of a group of the newer protocol. It keeps its partitions. It is false if the group uses an
// assignor of its own.
func (m *member) upgrade(g *activeGroup, topics Topics) (*consumerMember, bool) {
	upgraded := &consumerMember{
		id: m.id, instanceID: m.instanceID, clientID: m.clientID, clientHost: m.clientHost, epoch: g.generation, previousEpoch: g.generation,
		rebalanceTimeout: max(m.rebalanceTimeout, 0), classic: &classicClient{sessionTimeout: m.sessionTimeout, protocols: m.protocols},
	}
	if len(m.protocols) == 0 {
		return nil, false
	}
	s, ok := parseSubscription(m.protocols[0].Metadata)
	if !ok {
		return nil, false
	}
	upgraded.topics = sortedTopics(s)
	// A rebalance that has not ended may have taken the assignment back. The member then still has what it named as it joined.
	assigned := parseOwned(m.protocols[0].Metadata, topics)
	if len(m.assignment) > 0 {
		if assigned, ok = parseAssignment(m.assignment, topics); !ok {
			return nil, false
		}
	}
	for _, p := range assigned {
		upgraded.assigned = append(upgraded.assigned, ownedPartition{number: p, epoch: g.generation})
	}
	upgraded.target = assigned
	return upgraded, true
}

// downgrade turns an empty group of the newer protocol into one of the older.
func (cr consumerRequest) downgrade() error {
	g := cr.group
	if g.unappliedRecords > 0 {
		return ErrNotReady
	}
	e := cr.groups[g.id]
	cr.timers.cancel(g.pause)
	g.bytes.clear()
	e.activeConsumer = nil
	e.active = newActiveGroup(g.id, cr.config.Date(cr.now), &cr.StateMachine.bytes)
	e.active.generation = g.epoch
	return nil
}

func sortedTopics(topics []string) []string {
	sorted := slices.Clone(topics)
	slices.Sort(sorted)
	return slices.Compact(sorted)
}

// sortedPartitions sorts partitions and drops those that are there twice.
func sortedPartitions(partitions []record.Partition) []record.Partition {
	slices.Sort(partitions)
	return slices.Compact(partitions)
}
