package group

import (
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
)

// consumerHeartbeat handles a heartbeat of the newer protocol.
func (m *StateMachine) consumerHeartbeat(now time.Time, r *ConsumerHeartbeat) (*ConsumerHeartbeatResult, error) {
	if err := m.checkHeartbeat(r); err != nil {
		return nil, err
	}
	cr, err := m.consumerForHeartbeat(now, r)
	if err != nil {
		return nil, err
	}
	defer cr.finish()
	if r.Epoch < 0 {
		return cr.leave(r)
	}
	if err := cr.checkTopics(); err != nil {
		return nil, err
	}
	cr.refreshTopics(r.MayDescribe)
	member, err := cr.memberForHeartbeat(r)
	if err != nil {
		return nil, err
	}
	before := member.assigned
	cr.update(member, r)
	cr.rebalance()
	owned := slices.Clone(r.Owned)
	slices.Sort(owned)
	member = cr.reconcile(cr.group.members[r.MemberID], owned, r.Owned != nil && !r.OwnsUnknown)
	cr.renewSession(member)
	cr.awaitRevocation(member)
	result := &ConsumerHeartbeatResult{MemberID: member.id, Epoch: member.epoch, Interval: cr.heartbeatInterval()}
	// A member that sends everything may not have got the last response.
	complete := r.RebalanceTimeout >= 0 && (r.Topics != nil || r.Expression != nil) && r.Owned != nil
	if r.Epoch == epochJoin || complete || !slices.EqualFunc(before, member.assigned, func(a, b ownedPartition) bool { return a.number == b.number }) {
		result.Assigned = numbers(member.assigned)
	}
	return result, nil
}

// checkHeartbeat returns an error if no group could accept the heartbeat. It gives a member without an id one.
func (m *StateMachine) checkHeartbeat(r *ConsumerHeartbeat) error {
	joins := r.Epoch == epochJoin
	switch {
	case r.Group == "",
		r.MemberID == "" && (!joins || r.RequireMemberID),
		r.Epoch < epochStaticLeft,
		r.Epoch == epochStaticLeft && r.InstanceID == "",
		joins && (r.RebalanceTimeout < 0 || r.Owned == nil || len(r.Owned) > 0 || r.Topics == nil && r.Expression == nil):
		return ErrInvalidHeartbeat
	case r.Assignor != "" && !slices.Contains(assignors, r.Assignor):
		return ErrUnsupportedAssignor
	case len(r.MemberID) > maxNameBytes || len(r.InstanceID) > maxNameBytes || len(r.Rack) > maxNameBytes:
		return ErrNameTooLong
	}
	if r.Expression != nil && *r.Expression != "" {
		if _, err := m.config.Topics().Match(*r.Expression); err != nil {
			return err
		}
	}
	if r.MemberID == "" {
		r.MemberID = m.config.NewMemberID()
	}
	return nil
}

// consumerForHeartbeat returns the group. The first member creates it, or turns a group of the older protocol into one of the newer.
func (m *StateMachine) consumerForHeartbeat(now time.Time, r *ConsumerHeartbeat) (consumerRequest, error) {
	if cr, ok := m.consumerOf(r.Group, now); ok {
		return cr, nil
	}
	e := m.groups[r.Group]
	switch {
	case r.Epoch != epochJoin:
		return consumerRequest{}, ErrGroupNotFound
	case e != nil:
		return m.upgrade(now, r.Group, e)
	}
	if err := m.checkNewGroup(r.Group); err != nil {
		return consumerRequest{}, err
	}
	e = &group{}
	m.groups[r.Group] = e
	return m.activateConsumer(r.Group, e, now), nil
}

// memberForHeartbeat returns the member that sent a heartbeat. A new one has no partitions yet.
func (cr consumerRequest) memberForHeartbeat(r *ConsumerHeartbeat) (*consumerMember, error) {
	g := cr.group
	member, static := g.members[r.MemberID], g.members[g.static[r.InstanceID]]
	switch {
	case r.InstanceID == "":
	case r.Epoch != epochJoin && static == nil:
		return nil, ErrUnknownMember
	case r.Epoch != epochJoin && static.id != r.MemberID:
		return nil, ErrFencedInstance
	case static != nil && static.id != r.MemberID:
		if static.epoch != epochStaticLeft && static.classic == nil {
			return nil, ErrUnreleasedInstance
		}
		return cr.replaceStatic(static, r.MemberID), nil
	}
	if member != nil {
		if err := member.checkEpoch(r); err != nil {
			return nil, err
		}
		return member, cr.checkGrowth(subscriptionBytes(r), member.bytes())
	}
	if r.Epoch != epochJoin {
		return nil, ErrUnknownMember
	}
	if err := cr.checkCapacity(subscriptionBytes(r)); err != nil {
		return nil, err
	}
	return &consumerMember{id: r.MemberID}, nil
}

// checkGrowth returns an error if the group has no room for what a member subscribes to now.
func (cr consumerRequest) checkGrowth(size, before int) error {
	switch growth := size - before; {
	case growth <= 0:
		return nil
	case size > cr.config.MaxMemberBytes, cr.group.bytes.members+growth > cr.config.MaxGroupBytes/2:
		return ErrGroupTooLarge
	case cr.bytes+growth > cr.config.MaxBytes:
		return ErrTooManyGroups
	default:
		return nil
	}
}

// checkCapacity returns an error if the group cannot have another member of this size.
func (cr consumerRequest) checkCapacity(size int) error {
	switch {
	case size > cr.config.MaxMemberBytes:
		return ErrGroupTooLarge
	case len(cr.group.members) >= cr.config.ConsumerMaxMembers || cr.group.bytes.members+size > cr.config.MaxGroupBytes/2:
		return ErrGroupMaxSize
	case cr.bytes+size > cr.config.MaxBytes:
		return ErrTooManyGroups
	default:
		return nil
	}
}

// checkEpoch returns an error if the member has missed something, and has to join again.
func (m *consumerMember) checkEpoch(r *ConsumerHeartbeat) error {
	switch {
	case r.Epoch == epochJoin || r.Epoch == m.epoch:
		return nil
	case r.Epoch == m.previousEpoch && r.Owned != nil && !r.OwnsUnknown && !slices.ContainsFunc(r.Owned, func(p record.Partition) bool { return !hasPartition(m.assigned, p) }):
		return nil // it did not get the last response
	default:
		return ErrFencedEpoch
	}
}

// replaceStatic gives the partitions of a static member to the one that follows it.
func (cr consumerRequest) replaceStatic(old *consumerMember, id string) *consumerMember {
	next := *old
	next.id, next.epoch, next.previousEpoch, next.state, next.revoked = id, epochJoin, epochJoin, reconciled, nil
	next.assigned = slices.Clone(old.assigned)
	for i := range next.assigned {
		next.assigned[i].epoch = epochJoin
	}
	outdated := cr.group.outdated
	cr.remove(old)
	cr.put(&next)
	cr.group.outdated = outdated // the others keep theirs
	return &next
}

// update applies what the heartbeat says of the member.
func (cr consumerRequest) update(member *consumerMember, r *ConsumerHeartbeat) {
	g := cr.group
	next := *member
	set := func(field *string, value string) {
		if value != "" {
			*field = value
		}
	}
	set(&next.instanceID, r.InstanceID)
	set(&next.rack, r.Rack)
	set(&next.assignor, r.Assignor)
	next.clientID, next.clientHost, next.classic = truncateString(r.ClientID, maxNameBytes), r.ClientHost, nil
	if r.RebalanceTimeout >= 0 {
		next.rebalanceTimeout = r.RebalanceTimeout
	}
	if r.Topics != nil {
		next.topics = sortedTopics(r.Topics)
	}
	if r.Expression != nil {
		next.expression = *r.Expression
	}
	isNew := g.members[member.id] == nil
	subscribes := isNew || next.expression != member.expression || !slices.Equal(next.topics, member.topics)
	if !subscribes && next.assignor == member.assignor && next.instanceID == member.instanceID && next.rack == member.rack &&
		next.clientID == member.clientID && next.clientHost == member.clientHost && next.rebalanceTimeout == member.rebalanceTimeout &&
		member.classic == nil {
		return
	}
	assignor := g.assignor()
	cr.put(&next)
	cr.match(next.expression, r.MayDescribe)
	switch {
	case isNew:
		g.outdated = true
	case subscribes || g.assignor() != assignor:
		g.mustRebalance()
	}
}

// awaitRevocation removes a member that does not give up its partitions within its rebalance timeout.
func (cr consumerRequest) awaitRevocation(member *consumerMember) {
	pending := cr.group.timers[member.id].rebalance
	switch {
	case member.state != mustRevoke:
		cr.timers.cancel(pending)
	case pending.deadline.IsZero():
		cr.timers.schedule(pending, cr.now.Add(member.rebalanceTimeout))
	}
}

// leave handles the heartbeat of a member that leaves.
func (cr consumerRequest) leave(r *ConsumerHeartbeat) (*ConsumerHeartbeatResult, error) {
	g := cr.group
	member := g.members[r.MemberID]
	if r.InstanceID != "" {
		if static := g.static[r.InstanceID]; static != "" && static != r.MemberID {
			return nil, ErrFencedInstance
		}
	}
	if member == nil || member.instanceID != r.InstanceID && r.InstanceID != "" {
		return nil, ErrUnknownMember
	}
	if r.Epoch == epochLeave {
		cr.remove(member)
	} else {
		next := *member
		next.epoch, next.previousEpoch, next.state, next.revoked = epochStaticLeft, epochStaticLeft, reconciled, nil
		cr.put(&next)
		cr.timers.cancel(g.timers[member.id].rebalance)
	}
	return &ConsumerHeartbeatResult{MemberID: r.MemberID, Epoch: r.Epoch}, nil
}

// finish proposes what has changed.
func (cr consumerRequest) finish() {
	cr.rebalance()
	cr.store()
	cr.deactivateConsumer(cr.group)
}

// onConsumerTimer removes a member that has been silent, or has not done what it was told to, for too long. Others get its partitions
// at the end of the Tick, since many members may time out at once. The timer without a member ends a pause: see gatherJoins.
func (m *StateMachine) onConsumerTimer(now time.Time, due *timer) {
	cr := m.consumerRequest(due.consumer, now)
	if member := cr.group.members[due.member]; member != nil {
		if due.kind == timerSession && cr.continueSession(member) {
			return
		}
		cr.remove(member)
	}
	m.shrunk = append(m.shrunk, cr.group)
}

// rebalanceShrunk assigns the partitions of members that have timed out.
func (m *StateMachine) rebalanceShrunk(now time.Time) {
	for _, g := range m.shrunk {
		m.consumerRequest(g, now).finish() // a group may be there once for each member: only the first time changes something
	}
	m.shrunk = nil
}

func subscriptionBytes(r *ConsumerHeartbeat) int {
	n := 0
	for _, topic := range r.Topics {
		n += 16 + len(topic)
	}
	if r.Expression != nil {
		n += len(*r.Expression)
	}
	return n + memberOverhead*4 + len(r.MemberID) + len(r.InstanceID) + len(r.Rack) + len(r.ClientID) + len(r.ClientHost)
}
