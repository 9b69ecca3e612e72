package group

import (
	"slices"
	"time"
)

// Clients of the older protocol that are members of a group of the newer one, while an application changes from one to the other.
// Their joins are answered at once, with the member's epoch as generation and without a leader: the coordinator assigns their
// partitions, too. A heartbeat tells them to join again when they have to give up partitions or can get more.

// joinConsumerGroup handles the join of such a client. It is false if the group is of the older protocol, or will be by this join.
func (m *StateMachine) joinConsumerGroup(now time.Time, token uint64, r *Join) bool {
	cr, ok := m.consumerOf(r.Group, now)
	if !ok {
		return false
	}
	if len(cr.group.members) == 0 {
		if err := cr.downgrade(); err != nil {
			m.respond(token, &JoinResult{MemberID: r.MemberID, Generation: NoGeneration}, err)
			return true
		}
		return false
	}
	defer cr.finish()
	result, err := cr.join(r)
	m.respond(token, result, err)
	return true
}

func (cr consumerRequest) join(r *Join) (*JoinResult, error) {
	g := cr.group
	refused := &JoinResult{MemberID: r.MemberID, Generation: NoGeneration}
	if err := cr.checkTopics(); err != nil {
		return refused, err
	}
	protocols := distinct(r.Protocols)
	if !g.supports(r.MemberID, r.ProtocolType, protocols) {
		return refused, ErrInconsistentProtocol
	}
	topics, ok := parseSubscription(protocols[0].Metadata)
	if !ok {
		return refused, ErrInconsistentProtocol
	}
	id, isNew := r.MemberID, r.MemberID == ""
	switch {
	case isNew && r.InstanceID != "":
		id = r.InstanceID + "-" + cr.config.NewMemberID()
	case isNew:
		id = truncateString(r.ClientID, maxNameBytes) + "-" + cr.config.NewMemberID()
		if r.RequireKnownMember {
			return &JoinResult{MemberID: id, Generation: NoGeneration}, ErrMemberIDRequired
		}
	}
	member := g.members[id]
	if static := g.members[g.static[r.InstanceID]]; r.InstanceID != "" {
		switch {
		case static == nil && !isNew:
			return refused, ErrUnknownMember
		case static != nil && !isNew && static.id != id:
			return refused, ErrFencedInstance
		case static != nil && isNew:
			member = cr.replaceStatic(static, id)
		}
	}
	owned := parseOwned(protocols[0].Metadata, cr.topics)
	if member == nil {
		if len(owned) > 0 {
			return refused, ErrUnknownMember // it was removed, and others may have its partitions
		}
		if err := cr.checkCapacity(protocolBytes(protocols) + len(id)); err != nil {
			return refused, err
		}
		member = &consumerMember{id: id}
	}
	cr.refreshTopics(r.MayDescribe)
	if current := g.members[id]; current != nil {
		member = current
	}
	next := *member
	next.instanceID, next.clientID, next.clientHost = r.InstanceID, truncateString(r.ClientID, maxNameBytes), r.ClientHost
	next.rebalanceTimeout, next.topics, next.expression, next.assignor = max(r.RebalanceTimeout, 0), sortedTopics(topics), "", ""
	next.classic = &classicClient{sessionTimeout: r.SessionTimeout, protocols: protocols}
	switch {
	case g.members[id] == nil:
		g.outdated = true
	case !slices.Equal(next.topics, member.topics) || member.expression != "":
		g.mustRebalance()
	}
	cr.put(&next)
	cr.rebalance()
	current := cr.reconcile(g.members[id], owned, true)
	cr.startSession(current)
	cr.timers.schedule(g.timers[id].rebalance, cr.now.Add(current.rebalanceTimeout)) // until it asks for its assignment
	return &JoinResult{MemberID: id, Generation: current.epoch, ProtocolType: consumerProtocol, Protocol: protocols[0].Name}, nil
}

// supports reports whether all members of the older protocol have one of these protocols in common.
func (g *activeConsumerGroup) supports(memberID, protocolType string, protocols []Protocol) bool {
	return protocolType == consumerProtocol && slices.ContainsFunc(protocols, func(p Protocol) bool {
		for _, member := range g.members {
			if member.classic != nil && member.id != memberID && !slices.ContainsFunc(member.classic.protocols, func(q Protocol) bool { return q.Name == p.Name }) {
				return false
			}
		}
		return true
	})
}

// classicMember returns a member of the older protocol for one of its requests.
func (cr consumerRequest) classicMember(id, instanceID string, generation int32) (*consumerMember, error) {
	member := cr.group.members[id]
	if instanceID != "" {
		switch static := cr.group.static[instanceID]; static {
		case "":
			return nil, ErrUnknownMember
		case id:
		default:
			return nil, ErrFencedInstance
		}
	}
	if member == nil || member.classic == nil {
		return nil, ErrUnknownMember
	}
	if member.epoch != generation {
		return nil, ErrIllegalGeneration
	}
	return member, nil
}

// sync answers a member's SyncGroup with its assignment.
func (cr consumerRequest) sync(r *Sync) (*SyncResult, error) {
	member, err := cr.classicMember(r.MemberID, r.InstanceID, r.Generation)
	if err == nil {
		err = cr.checkTopics()
	}
	if err != nil {
		return &SyncResult{}, err
	}
	protocol := member.classic.protocols[0]
	if r.ProtocolType != "" && r.ProtocolType != consumerProtocol || r.Protocol != "" && r.Protocol != protocol.Name {
		return &SyncResult{}, ErrInconsistentProtocol
	}
	if member.epoch != cr.group.epoch && member.state != mustRevoke {
		cr.awaitJoin(member)
		return &SyncResult{}, ErrRebalanceInProgress
	}
	cr.timers.cancel(cr.group.timers[member.id].rebalance)
	if member.state == mustRevoke {
		cr.awaitJoin(member)
	}
	cr.startSession(member)
	d := consumerDecoder{input: protocol.Metadata}
	return &SyncResult{
		ProtocolType: consumerProtocol, Protocol: protocol.Name,
		Assignment: appendAssignment(nil, d.int16(), cr.topics, numbers(member.assigned)),
	}, nil
}

// heartbeat keeps the session of a member alive, and tells it to join again when that changes its partitions.
func (cr consumerRequest) heartbeat(r *Heartbeat) error {
	member, err := cr.classicMember(r.MemberID, r.InstanceID, r.Generation)
	if err != nil {
		return err
	}
	if err := cr.checkTopics(); err != nil {
		return err
	}
	cr.refreshTopics(r.MayDescribe)
	cr.rebalance()
	member = cr.group.members[member.id]
	cr.startSession(member)
	if member.epoch == cr.group.epoch && member.state != mustRevoke && !cr.canGetMore(member) {
		return nil
	}
	cr.awaitJoin(member)
	return ErrRebalanceInProgress
}

// canGetMore reports whether other members have given up all that a member waits for.
func (cr consumerRequest) canGetMore(member *consumerMember) bool {
	if member.state != mustWait {
		return false
	}
	missing := member.missing()
	return len(missing) == len(cr.group.free(member, slices.Clone(missing)))
}

// awaitJoin removes a member that does not join again within its rebalance timeout.
func (cr consumerRequest) awaitJoin(member *consumerMember) {
	if pending := cr.group.timers[member.id].rebalance; pending.deadline.IsZero() {
		cr.timers.schedule(pending, cr.now.Add(member.rebalanceTimeout))
	}
}

// leaveClassic removes the members that a LeaveGroup names, of either protocol.
func (cr consumerRequest) leaveClassic(r *Leave) *LeaveResult {
	defer cr.finish()
	g := cr.group
	result := &LeaveResult{Members: make([]LeaveMemberResult, len(r.Members))}
	for i, leaver := range r.Members {
		result.Members[i] = LeaveMemberResult{MemberID: leaver.MemberID, InstanceID: leaver.InstanceID}
		member := g.members[leaver.MemberID]
		if leaver.InstanceID != "" {
			member = g.members[g.static[leaver.InstanceID]]
		}
		switch {
		case member == nil:
			result.Members[i].Err = ErrUnknownMember
		case leaver.MemberID != "" && member.id != leaver.MemberID:
			result.Members[i].Err = ErrFencedInstance
		default:
			cr.remove(member)
		}
	}
	return result
}
