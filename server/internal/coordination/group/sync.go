package group

import (
	"errors"
	"time"
)

// respondSync answers a member's parked sync, if there is one.
func (gr groupRequest) respondSync(member *member, result *SyncResult, err error) bool {
	if member.syncToken == 0 {
		return false
	}
	gr.respond(member.syncToken, result, err)
	member.syncToken = 0
	return true
}

func (m *StateMachine) handleSync(now time.Time, token uint64, r *Sync) {
	if cr, ok := m.consumerOf(r.Group, now); ok {
		defer cr.finish()
		result, err := cr.sync(r)
		m.respond(token, result, err)
		return
	}
	g, err := m.groupForMember(r.Group, r.MemberID, r.InstanceID, now)
	if g != nil && g.inherited && r.Generation > g.generation && (err == nil || errors.Is(err, ErrUnknownMember)) {
		// The previous leader has announced this generation. After any other error, clients would give up
		// their partitions and report that to the application.
		err = ErrRebalanceInProgress
	}
	if err == nil {
		switch {
		case r.Generation != g.generation:
			err = ErrIllegalGeneration
		case r.ProtocolType != "" && g.protocolType != "" && r.ProtocolType != g.protocolType,
			r.Protocol != "" && g.protocol != "" && r.Protocol != g.protocol:
			err = ErrInconsistentProtocol
		case g.state == StatePreparingRebalance:
			err = ErrRebalanceInProgress
		}
	}
	if err != nil {
		m.respond(token, &SyncResult{}, err)
		return
	}
	t := m.newGroupRequest(now, g)
	member := g.members[r.MemberID]
	delete(g.pendingSync, member.id)
	if len(g.pendingSync) == 0 {
		m.timers.cancel(g.sync)
	}
	if g.state == StateStable {
		m.respond(token, g.syncResult(member), nil)
		return
	}
	t.respondSync(member, &SyncResult{}, ErrRebalanceInProgress) // an earlier one, probably from a lost connection
	member.syncToken = token
	if g.isLeader(member.id) {
		t.assign(r.Assignments)
	}
}

// groupForMember returns the group for a request of one of its members, or an error if the client is not a member. An unknown or
// empty group has no members, so the error is the same.
func (m *StateMachine) groupForMember(groupID, memberID, instanceID string, now time.Time) (*activeGroup, error) {
	if groupID == "" {
		return nil, ErrInvalidGroupID
	}
	e := m.groups[groupID]
	if e == nil || e.active == nil || e.active.state == StateEmpty {
		return nil, ErrUnknownMember
	}
	return e.active, e.active.checkMember(memberID, instanceID)
}

// assign handles the leader's assignments and makes the group stable.
func (gr groupRequest) assign(assignments []Assignment) {
	assigned := make(map[string][]byte, len(assignments))
	size := 0
	for _, a := range assignments {
		if gr.group.members[a.MemberID] != nil {
			size += len(a.Data) - len(assigned[a.MemberID])
			assigned[a.MemberID] = a.Data
		}
	}
	var rejection error
	switch {
	case gr.group.bytes.members+size > gr.config.MaxGroupBytes:
		rejection = ErrGroupTooLarge
	case gr.bytes+size-gr.group.assigned() > gr.config.MaxBytes:
		rejection = ErrTooManyGroups
	}
	if rejection != nil {
		gr.distributeAssignments(nil, rejection)
		gr.prepareRebalance()
		return
	}
	gr.group.transition(StateStable, gr.config.Date(gr.now))
	gr.group.inherited = false
	gr.distributeAssignments(assigned, nil)
	gr.store()
}

// distributeAssignments sets the members' assignments and responds to parked syncs.
func (gr groupRequest) distributeAssignments(assigned map[string][]byte, err error) {
	for _, member := range gr.group.sortedMembers() {
		gr.group.assign(member, assigned[member.id])
		result := &SyncResult{}
		if err == nil {
			result = gr.group.syncResult(member)
		}
		if gr.respondSync(member, result, err) {
			// The session may have timed out while the sync was parked.
			gr.timers.schedule(member.session, gr.now.Add(member.sessionTimeout))
		}
	}
}

func (g *activeGroup) syncResult(member *member) *SyncResult {
	return &SyncResult{ProtocolType: g.protocolType, Protocol: g.protocol, Assignment: member.assignment}
}

// endSync is called when the time for syncs is over. Members that have not sent one are removed.
func (gr groupRequest) endSync() {
	if gr.group.state != StateCompletingRebalance && gr.group.state != StateStable || len(gr.group.pendingSync) == 0 {
		return
	}
	for _, member := range gr.group.sortedMembers() {
		if gr.group.pendingSync[member.id] {
			gr.remove(member)
		}
	}
	gr.prepareRebalance()
}

func (m *StateMachine) heartbeat(now time.Time, r *Heartbeat) error {
	if cr, ok := m.consumerOf(r.Group, now); ok {
		defer cr.finish()
		return cr.heartbeat(r)
	}
	g, err := m.groupForMember(r.Group, r.MemberID, r.InstanceID, now)
	if err != nil {
		return err
	}
	if r.Generation != g.generation {
		return ErrIllegalGeneration
	}
	member := g.members[r.MemberID]
	m.timers.schedule(member.session, now.Add(member.sessionTimeout))
	if g.state == StatePreparingRebalance {
		return ErrRebalanceInProgress
	}
	return nil
}

func (m *StateMachine) leave(now time.Time, r *Leave) (*LeaveResult, error) {
	if r.Group == "" {
		return nil, ErrInvalidGroupID
	}
	if cr, ok := m.consumerOf(r.Group, now); ok {
		return cr.leaveClassic(r), nil
	}
	result := &LeaveResult{Members: make([]LeaveMemberResult, len(r.Members))}
	var g *activeGroup
	if e := m.groups[r.Group]; e != nil {
		g = e.active
	}
	left := false
	for i, leaver := range r.Members {
		response := &result.Members[i]
		response.MemberID, response.InstanceID = leaver.MemberID, leaver.InstanceID
		if g == nil {
			response.Err = ErrUnknownMember
		} else {
			response.Err = m.newGroupRequest(now, g).leaveOne(leaver)
		}
		left = left || response.Err == nil
	}
	if left {
		m.newGroupRequest(now, g).afterRemoval()
		m.deactivate(g)
	}
	return result, nil
}

func (gr groupRequest) leaveOne(leaver LeaveMember) error {
	id := leaver.MemberID
	switch {
	case id == "":
		// An administrator removes a static member by its instance id.
		if id = gr.group.static[leaver.InstanceID]; id == "" {
			return ErrUnknownMember
		}
	case gr.dropPending(id):
		return nil
	default:
		if err := gr.group.checkMember(id, leaver.InstanceID); err != nil {
			return err
		}
	}
	gr.remove(gr.group.members[id])
	return nil
}
