package group

import "time"

// A groupRequest is the context in which a request or a timer is handled: the group and the time.
type groupRequest struct {
	*StateMachine
	group *activeGroup
	now   time.Time
}

func (m *StateMachine) newGroupRequest(now time.Time, g *activeGroup) groupRequest {
	return groupRequest{StateMachine: m, group: g, now: now}
}
