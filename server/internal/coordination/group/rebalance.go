package group

import "math"

// prepareOrComplete starts a rebalance, or completes the current one if all members have joined.
func (gr groupRequest) prepareOrComplete() {
	switch gr.group.state {
	case StateEmpty, StateStable, StateCompletingRebalance:
		gr.prepareRebalance()
	case StatePreparingRebalance:
		gr.completeIfAllJoined()
	case StateDead, StateReconciling:
	}
}

// prepareRebalance asks all members to join again.
func (gr groupRequest) prepareRebalance() {
	if gr.group.state == StateCompletingRebalance {
		gr.distributeAssignments(nil, ErrRebalanceInProgress)
	}
	clear(gr.group.pendingSync)
	gr.timers.cancel(gr.group.sync)
	initial := gr.group.state == StateEmpty
	gr.group.transition(StatePreparingRebalance, gr.config.Date(gr.now))
	switch {
	case !initial:
		if gr.group.hasAllJoined() {
			gr.completeJoin()
		} else {
			gr.timers.schedule(gr.group.join, gr.now.Add(gr.group.rebalanceTimeout()))
		}
	case gr.config.InitialRebalanceDelay == 0:
		gr.completeJoin()
	default:
		step := gr.config.InitialRebalanceDelay
		gr.group.delay = initialDelay{step: step, remaining: max(gr.group.rebalanceTimeout()-step, 0)}
		gr.timers.schedule(gr.group.join, gr.now.Add(step))
	}
}

// endJoin is called when the time for joining is over.
func (gr groupRequest) endJoin() {
	if gr.group.state != StatePreparingRebalance {
		return
	}
	d := &gr.group.delay
	if gr.group.previous == StateEmpty && d.extended && d.remaining > 0 {
		d.extended = false
		step := min(gr.config.InitialRebalanceDelay, d.remaining)
		d.remaining = max(d.remaining-d.step, 0)
		d.step = step
		gr.timers.schedule(gr.group.join, gr.now.Add(step))
		return
	}
	gr.completeJoin()
}

// completeIfAllJoined completes a rebalance if all members have joined. The first rebalance of a group always lasts for
// the initial delay.
func (gr groupRequest) completeIfAllJoined() {
	if gr.group.state == StatePreparingRebalance && gr.group.previous != StateEmpty && gr.group.hasAllJoined() {
		gr.completeJoin()
	}
}

// completeJoin starts the next generation with the members that have joined.
func (gr groupRequest) completeJoin() {
	gr.timers.cancel(gr.group.join)
	gr.group.delay = initialDelay{}
	for _, member := range gr.group.sortedMembers() {
		if member.joinToken == 0 && member.instanceID == "" {
			gr.remove(member)
		}
	}
	if len(gr.group.members) > 0 && !gr.group.electLeader() {
		// Only static members are left, and none has joined again: they remain until their sessions time out.
		gr.timers.schedule(gr.group.join, gr.now.Add(gr.group.rebalanceTimeout()))
		return
	}
	if gr.group.generation == math.MaxInt32 {
		gr.group.generation = 0
	}
	gr.group.generation++
	clear(gr.group.pendingSync)
	if len(gr.group.members) == 0 {
		gr.group.protocol, gr.group.leader = "", ""
		gr.group.transition(StateEmpty, gr.config.Date(gr.now))
		gr.store()
		return
	}
	gr.group.protocol = gr.group.selectProtocol()
	gr.group.transition(StateCompletingRebalance, gr.config.Date(gr.now))
	for _, member := range gr.group.sortedMembers() {
		gr.respondJoin(member, gr.group.joinResult(member), nil)
		gr.timers.schedule(member.session, gr.now.Add(member.sessionTimeout))
		member.isNew = false
		gr.group.pendingSync[member.id] = true
	}
	gr.timers.schedule(gr.group.sync, gr.now.Add(gr.group.rebalanceTimeout()))
}

// remove removes a member. Its parked requests get ErrUnknownMember, so that it joins again if it is still alive.
func (gr groupRequest) remove(member *member) {
	gr.respondJoin(member, &JoinResult{Generation: NoGeneration}, ErrUnknownMember)
	gr.respondSync(member, &SyncResult{}, ErrUnknownMember)
	gr.timers.cancel(member.session)
	delete(gr.group.members, member.id)
	delete(gr.group.pendingSync, member.id)
	if member.instanceID != "" {
		delete(gr.group.static, member.instanceID)
	}
	gr.group.addProtocolVotes(member, -1)
	gr.group.bytes.addMembers(-member.bytes())
	gr.group.bytes.addOther(-len(member.assignment))
	if gr.group.isLeader(member.id) {
		gr.group.leader = ""
		if rest := gr.group.sortedMembers(); len(rest) > 0 {
			gr.group.leader = rest[0].id
		}
	}
}

// afterRemoval rebalances a group that has lost members.
func (gr groupRequest) afterRemoval() {
	switch gr.group.state {
	case StateStable, StateCompletingRebalance:
		gr.prepareRebalance()
	case StatePreparingRebalance:
		gr.completeIfAllJoined()
	case StateEmpty, StateDead, StateReconciling:
	}
}

// expireMember is called when a member's session has timed out.
func (gr groupRequest) expireMember(id string) {
	member := gr.group.members[id]
	if member == nil {
		return
	}
	parked := member.joinToken != 0 || member.syncToken != 0
	if parked && !member.isNew {
		return // It waits for a response, with which a new session timeout starts.
	}
	gr.remove(member)
	gr.afterRemoval()
}

// store adds a record with the group's current state.
func (gr groupRequest) store() {
	gr.addRecords(appendGroupRecord(nil, gr.group.id, gr.group.stored()))
	gr.group.unappliedRecords++
}

// stored returns the replicated form of the group.
func (g *activeGroup) stored() *storedGroup {
	s := &storedGroup{
		generation: g.generation, protocolType: g.protocolType, protocol: g.protocol, leader: g.leader, sinceMs: g.sinceMs,
	}
	for _, member := range g.sortedMembers() {
		s.members = append(s.members, member.storedMember)
	}
	return s
}

func (m *StateMachine) addRecords(entries ...[]byte) {
	m.pendingEffects.Records = append(m.pendingEffects.Records, entries...)
}
