package group

import (
	"maps"
	"slices"
	"strings"
)

func (m *StateMachine) describe(r *Describe) *DescribeResult {
	d := &DescribeResult{Group: r.Group, State: StateDead}
	e := m.groups[r.Group]
	if e == nil {
		return d
	}
	if g := e.consumerState(); g != nil {
		return m.describeAsClassic(r.Group, g)
	}
	d.State, d.ProtocolType = e.state()
	if e.active == nil {
		return d
	}
	if d.State == StateStable {
		d.Protocol = e.active.protocol
	}
	for _, member := range e.active.sortedMembers() {
		described := DescribedMember{
			ID: member.id, InstanceID: member.instanceID, ClientID: member.clientID, ClientHost: member.clientHost,
			Assignment: member.assignment,
		}
		if d.State == StateStable {
			described.Metadata = member.metadata(d.Protocol)
		}
		d.Members = append(d.Members, described)
	}
	return d
}

// state returns the group's state and protocol type. A group that is not active has no members.
func (g *group) state() (State, string) {
	switch {
	case g.consumerState() != nil:
		return g.consumerState().state(), consumerProtocol
	case g.active != nil:
		return g.active.state, g.active.protocolType
	case g.stored != nil:
		return StateEmpty, g.stored.protocolType
	default:
		return StateEmpty, ""
	}
}

func (g *group) listed(id string) ListedGroup {
	listed := ListedGroup{Group: id, Type: "classic"}
	if g.consumerState() != nil {
		listed.Type = "consumer"
	}
	listed.State, listed.ProtocolType = g.state()
	return listed
}

func (m *StateMachine) list(r *List) *ListResult {
	listing := &ListResult{}
	for _, id := range slices.Sorted(maps.Keys(m.groups)) {
		if listed := m.groups[id].listed(id); r.Wants(&listed) {
			listing.Groups = append(listing.Groups, listed)
		}
	}
	return listing
}

// Wants reports whether a group passes the filters.
func (l *List) Wants(g *ListedGroup) bool {
	return isWanted(l.States, g.State.String()) && isWanted(l.Types, g.Type)
}

// isWanted reports whether a filter is empty or has a name, in any case.
func isWanted(filter []string, name string) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, func(s string) bool { return strings.EqualFold(s, name) })
}
