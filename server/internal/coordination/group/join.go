package group

import (
	"time"
	"unicode/utf8"
)

// respondJoin answers a member's parked join, if there is one.
func (gr groupRequest) respondJoin(member *member, result *JoinResult, err error) bool {
	if member.joinToken == 0 {
		return false
	}
	gr.respond(member.joinToken, result, err)
	member.joinToken = 0
	gr.group.awaitingJoin--
	return true
}

// parkJoin parks a join. A join of the same member that is already parked, probably from a lost connection, gets
// ErrRebalanceInProgress.
func (gr groupRequest) parkJoin(member *member, token uint64) {
	gr.respondJoin(member, &JoinResult{MemberID: member.id, Generation: NoGeneration}, ErrRebalanceInProgress)
	member.joinToken = token
	gr.group.awaitingJoin++
}

func (m *StateMachine) handleJoin(now time.Time, token uint64, r *Join) {
	refuse := func(memberID string, err error) {
		m.respond(token, &JoinResult{MemberID: memberID, Generation: NoGeneration}, err)
	}
	switch {
	case r.Group == "":
		refuse(r.MemberID, ErrInvalidGroupID)
		return
	case r.SessionTimeout < m.config.MinSessionTimeout || r.SessionTimeout > m.config.MaxSessionTimeout:
		refuse(r.MemberID, ErrInvalidSessionTimeout)
		return
	case len(r.InstanceID) > maxNameBytes:
		refuse(r.MemberID, ErrNameTooLong)
		return
	case len(r.Protocols) > maxProtocols || protocolBytes(r.Protocols) > m.config.MaxMemberBytes:
		refuse(r.MemberID, ErrGroupTooLarge)
		return
	}
	if m.joinConsumerGroup(now, token, r) {
		return
	}
	var g *activeGroup
	var err error
	if r.MemberID == "" {
		g, err = m.findOrCreate(r.Group, now)
	} else if g = m.find(r.Group, now); g == nil {
		err = ErrUnknownMember
	}
	if err != nil {
		refuse(r.MemberID, err)
		return
	}
	defer m.deactivate(g)
	t := m.newGroupRequest(now, g)
	switch {
	case !t.fitsMemory(r):
		refuse(r.MemberID, ErrTooManyGroups)
	case !t.hasMemberCapacity(r):
		if member := g.members[r.MemberID]; member != nil {
			t.remove(member)
			t.afterRemoval()
		}
		refuse("", ErrGroupMaxSize)
	case !g.supports(r.ProtocolType, r.Protocols):
		refuse(r.MemberID, ErrInconsistentProtocol)
	case r.MemberID == "":
		t.joinNew(token, r)
	default:
		t.joinExisting(token, r)
	}
}

// fitsMemory reports whether there is memory for a join, within the limit for all groups.
func (gr groupRequest) fitsMemory(r *Join) bool {
	existing := gr.group.members[r.MemberID]
	if existing == nil && r.InstanceID != "" {
		existing = gr.group.members[gr.group.static[r.InstanceID]]
	}
	grows := protocolBytes(r.Protocols)
	if existing != nil {
		grows -= protocolBytes(existing.protocols)
	} else {
		grows += pendingOverhead + memberOverhead + len(r.InstanceID) + len(r.ClientID) + len(r.ClientHost)
	}
	return grows <= 0 || gr.bytes+grows <= gr.config.MaxBytes
}

// hasMemberCapacity reports whether the group may have the joining member.
func (gr groupRequest) hasMemberCapacity(r *Join) bool {
	existing := gr.group.members[r.MemberID]
	size := gr.group.bytes.members + protocolBytes(r.Protocols)
	if existing != nil {
		size -= protocolBytes(existing.protocols)
	}
	if size > gr.config.MaxGroupBytes/2 {
		return false // the other half is for assignments
	}
	switch gr.group.state {
	case StatePreparingRebalance:
		// Parked joins count, not members: after the limit was lowered, the last members to join again are left out.
		return existing != nil && existing.joinToken != 0 || gr.group.awaitingJoin < gr.config.MaxMembers
	case StateCompletingRebalance, StateStable:
		return existing != nil || len(gr.group.members) < gr.config.MaxMembers
	case StateEmpty, StateDead, StateReconciling:
	}
	return true
}

// joinNew handles the join of a client that has no member id yet.
func (gr groupRequest) joinNew(token uint64, r *Join) {
	if r.InstanceID != "" {
		id := r.InstanceID + "-" + gr.config.NewMemberID()
		if old := gr.group.members[gr.group.static[r.InstanceID]]; old != nil {
			gr.replaceStatic(token, r, old, id)
			return
		}
		gr.addMember(token, r, id)
		return
	}
	id := truncateString(r.ClientID, maxNameBytes) + "-" + gr.config.NewMemberID()
	if !r.RequireKnownMember {
		gr.addMember(token, r, id)
		return
	}
	if len(gr.group.members)+len(gr.group.pendingJoin) >= gr.config.MaxMembers {
		gr.respond(token, &JoinResult{Generation: NoGeneration}, ErrGroupMaxSize)
		return
	}
	pending := newTimer(timerPendingMember, gr.group, id)
	gr.group.pendingJoin[id] = pending
	gr.group.bytes.addOther(pendingOverhead + len(id))
	gr.timers.schedule(pending, gr.now.Add(r.SessionTimeout))
	gr.respond(token, &JoinResult{MemberID: id, Generation: NoGeneration}, ErrMemberIDRequired)
}

// joinExisting handles the join of a client that has a member id.
func (gr groupRequest) joinExisting(token uint64, r *Join) {
	if gr.group.pendingJoin[r.MemberID] != nil && r.InstanceID == "" {
		gr.addMember(token, r, r.MemberID)
		return
	}
	if err := gr.group.checkMember(r.MemberID, r.InstanceID); err != nil {
		gr.respond(token, &JoinResult{MemberID: r.MemberID, Generation: NoGeneration}, err)
		return
	}
	member := gr.group.members[r.MemberID]
	protocols := distinct(r.Protocols)
	current := false
	switch gr.group.state {
	case StateCompletingRebalance:
		// With the same metadata, the member probably did not get the response to its first join.
		current = member.matches(protocols)
	case StateStable:
		// The leader joins again to start a rebalance, even if its metadata is the same.
		current = !gr.group.isLeader(member.id) && member.matches(protocols)
	case StatePreparingRebalance, StateEmpty, StateDead, StateReconciling:
	}
	if current {
		gr.respond(token, gr.group.joinResult(member), nil)
		return
	}
	gr.updateMember(member, r)
	gr.parkJoin(member, token)
	gr.prepareOrComplete()
}

// joinResult returns the response for a member of the current generation.
func (g *activeGroup) joinResult(member *member) *JoinResult {
	result := &JoinResult{
		MemberID: member.id, Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol, Leader: g.leader,
	}
	if g.isLeader(member.id) {
		result.Members = g.joinMembers()
	}
	return result
}

// dropPending removes a pending member id. It reports whether there was one.
func (gr groupRequest) dropPending(id string) bool {
	pending := gr.group.pendingJoin[id]
	if pending == nil {
		return false
	}
	gr.timers.cancel(pending)
	delete(gr.group.pendingJoin, id)
	gr.group.bytes.addOther(-pendingOverhead - len(id))
	return true
}

// addMember adds a member and parks its join.
func (gr groupRequest) addMember(token uint64, r *Join, id string) {
	gr.dropPending(id)
	if len(gr.group.members) == 0 {
		gr.group.protocolType = r.ProtocolType
	}
	member := &member{
		isNew: true,
		id:    id, instanceID: r.InstanceID, clientID: r.ClientID, clientHost: r.ClientHost,
		sessionTimeout: r.SessionTimeout, rebalanceTimeout: r.RebalanceTimeout, protocols: distinct(r.Protocols),
	}
	if gr.group.state == StatePreparingRebalance && gr.group.previous == StateEmpty {
		gr.group.delay.extended = true
	}
	gr.group.insert(member)
	gr.parkJoin(member, token)
	// The client cannot send heartbeats before it knows its id, and a lost connection is not noticed here. So a client that
	// gave up and joined again with another id must not hold up the rebalance for its whole session timeout.
	gr.timers.schedule(member.session, gr.now.Add(gr.config.NewMemberJoinTimeout))
	gr.prepareOrComplete()
}

// updateMember sets a member's protocols and timeouts to those of a new join.
func (gr groupRequest) updateMember(member *member, r *Join) {
	gr.group.bytes.addMembers(-member.bytes())
	gr.group.addProtocolVotes(member, -1)
	member.protocols = distinct(r.Protocols)
	member.sessionTimeout, member.rebalanceTimeout = r.SessionTimeout, r.RebalanceTimeout
	gr.group.addProtocolVotes(member, 1)
	gr.group.bytes.addMembers(member.bytes())
}

// replaceStatic gives a static member a new member id, since its client was restarted.
func (gr groupRequest) replaceStatic(token uint64, r *Join, old *member, id string) {
	leader := gr.group.leader
	gr.respondJoin(old, &JoinResult{MemberID: old.id, Generation: NoGeneration}, ErrFencedInstance)
	gr.respondSync(old, &SyncResult{}, ErrFencedInstance)
	gr.timers.cancel(old.session)
	renewed := *old
	renewed.id = id
	renewed.session = newTimer(timerSession, gr.group, id)
	delete(gr.group.members, old.id)
	gr.group.members[id] = &renewed
	gr.group.static[r.InstanceID] = id
	gr.group.bytes.addMembers(len(id) - len(old.id))
	if gr.group.isLeader(old.id) {
		gr.group.leader = id
	}
	if gr.group.pendingSync[old.id] {
		delete(gr.group.pendingSync, old.id)
		gr.group.pendingSync[id] = true
	}
	gr.timers.schedule(renewed.session, gr.now.Add(r.SessionTimeout))
	gr.updateMember(&renewed, r)
	switch gr.group.state {
	case StateStable:
		if gr.group.selectProtocol() != gr.group.protocol {
			gr.parkJoin(&renewed, token)
			gr.prepareOrComplete()
			return
		}
		// Nothing changes for the others: the member keeps its assignment.
		gr.store()
		result := gr.group.joinResult(&renewed)
		switch {
		case !r.CanSkipAssignment:
			// An older client would compute new assignments as the leader, so it gets its former id as the leader's.
			result.Leader, result.Members = leader, nil
		case gr.group.isLeader(id):
			result.SkipAssignment = true
		}
		gr.respond(token, result, nil)
	case StateCompletingRebalance:
		// The leader may already have assigned partitions to the old id.
		gr.parkJoin(&renewed, token)
		gr.prepareRebalance()
	case StatePreparingRebalance, StateEmpty, StateDead, StateReconciling:
		gr.parkJoin(&renewed, token)
		gr.completeIfAllJoined()
	}
}

const (
	// maxProtocols bounds the protocols of one join.
	maxProtocols = 1000
	// maxNameBytes bounds the prefix of a member id: the client id, which is truncated, or the instance id.
	// Responses contain the ids, and old versions of the protocol have room for 32,767 bytes.
	maxNameBytes = 255
)

// truncateString returns at most the first n bytes of text, without splitting a character.
func truncateString(text string, n int) string {
	if len(text) <= n {
		return text
	}
	for n > 0 && !utf8.RuneStart(text[n]) {
		n--
	}
	return text[:n]
}
