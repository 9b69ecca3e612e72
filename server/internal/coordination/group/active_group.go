package group

import (
	"cmp"
	"slices"
	"time"
)

// An activeGroup is what only the shard's leader knows of a group: parked requests, sessions, and the generation that is
// being formed. It is lost with the leadership.
type activeGroup struct {
	id               string
	state            State
	previous         State // before state
	sinceMs          int64 // when it entered its state, see Config.Date
	generation       int32
	inherited        bool   // its members come from the previous leader, and no rebalance has completed since
	protocolType     string // empty before the first member
	protocol         string // chosen for this generation
	leader           string // member id
	members          map[string]*member
	static           map[string]string // member id by instance id
	pendingJoin      map[string]*timer // by member id: ids that were assigned, but whose members have not joined with them yet
	pendingSync      map[string]bool   // members that have not asked for this generation's assignment
	protocolCount    map[string]int    // how many members support a protocol
	awaitingJoin     int               // members whose join is parked
	joinedAt         int               // the order of the next member
	bytes            memoryUsage
	unappliedRecords int // records of this group that were proposed here and are not replayed yet
	join, sync       *timer
	delay            initialDelay
}

// initialDelay is the state of the delay in which a new group waits for more members.
type initialDelay struct {
	step      time.Duration // the length of the current wait
	remaining time.Duration // how much longer the group may wait after it
	extended  bool          // a member joined during the current wait: wait once more
}

// A member is one member of an active group.
type member struct {
	storedMember
	order     int
	joinToken uint64 // of the parked Join; 0 for none
	syncToken uint64 // of the parked Sync; 0 for none
	isNew     bool   // has not been in a generation yet
	session   *timer
}

// newActiveGroup returns an empty group. Its memory is added to total.
func newActiveGroup(id string, nowMs int64, total *int) *activeGroup {
	g := &activeGroup{
		id: id, state: StateEmpty, previous: StateDead, sinceMs: nowMs,
		members: map[string]*member{}, static: map[string]string{}, pendingJoin: map[string]*timer{},
		pendingSync: map[string]bool{}, protocolCount: map[string]int{},
	}
	g.bytes.total = total
	g.bytes.addOther(groupOverhead + len(id))
	g.join, g.sync = newTimer(timerJoin, g, ""), newTimer(timerSync, g, "")
	return g
}

// sortedMembers returns the members in the order in which they joined.
func (g *activeGroup) sortedMembers() []*member {
	members := make([]*member, 0, len(g.members))
	for _, m := range g.members {
		members = append(members, m)
	}
	slices.SortFunc(members, func(a, b *member) int { return cmp.Compare(a.order, b.order) })
	return members
}

func (g *activeGroup) isLeader(id string) bool { return id != "" && g.leader == id }

func (g *activeGroup) hasAllJoined() bool {
	return len(g.members) == g.awaitingJoin && len(g.pendingJoin) == 0
}

// rebalanceTimeout returns the longest rebalance timeout of the members.
func (g *activeGroup) rebalanceTimeout() time.Duration {
	var longest time.Duration
	for _, m := range g.members {
		longest = max(longest, m.rebalanceTimeout)
	}
	return longest
}

func (g *activeGroup) transition(to State, nowMs int64) {
	g.previous, g.state, g.sinceMs = g.state, to, nowMs
}

// insert adds a member. Its session timer is not scheduled yet.
func (g *activeGroup) insert(m *member) {
	m.order = g.joinedAt
	g.joinedAt++
	m.session = newTimer(timerSession, g, m.id)
	g.members[m.id] = m
	g.bytes.addMembers(m.bytes())
	g.bytes.addOther(len(m.assignment))
	if m.instanceID != "" {
		g.static[m.instanceID] = m.id
	}
	if g.leader == "" {
		g.leader = m.id
	}
	g.addProtocolVotes(m, 1)
}

func (g *activeGroup) addProtocolVotes(m *member, n int) {
	for _, p := range m.protocols {
		if g.protocolCount[p.Name] += n; g.protocolCount[p.Name] == 0 {
			delete(g.protocolCount, p.Name)
		}
	}
}

// supports reports whether a member with these protocols may join: all members must support one of them.
func (g *activeGroup) supports(protocolType string, protocols []Protocol) bool {
	if g.state == StateEmpty {
		return protocolType != "" && len(protocols) > 0
	}
	return g.protocolType == protocolType && slices.ContainsFunc(protocols, func(p Protocol) bool {
		return g.protocolCount[p.Name] == len(g.members)
	})
}

// selectProtocol returns the protocol with the most votes. Each member votes for the first of its protocols that all members
// support. In a tie the protocol that got a vote first wins.
func (g *activeGroup) selectProtocol() string {
	votes := map[string]int{}
	best := ""
	for _, m := range g.sortedMembers() {
		for _, p := range m.protocols {
			if g.protocolCount[p.Name] == len(g.members) {
				votes[p.Name]++
				if best == "" {
					best = p.Name
				}
				break
			}
		}
	}
	for _, m := range g.sortedMembers() {
		for _, p := range m.protocols {
			if votes[p.Name] > votes[best] {
				best = p.Name
			}
		}
	}
	return best
}

// electLeader makes a member with a parked join the leader, unless the leader is one. It reports whether there is such a member.
func (g *activeGroup) electLeader() bool {
	if g.leader == "" {
		return false
	}
	if m := g.members[g.leader]; m != nil && m.joinToken != 0 {
		return true
	}
	for _, m := range g.sortedMembers() {
		if m.joinToken != 0 {
			g.leader = m.id
			return true
		}
	}
	return false
}

// checkMember returns an error unless the request is from a current member.
func (g *activeGroup) checkMember(memberID, instanceID string) error {
	if instanceID != "" {
		existing, ok := g.static[instanceID]
		if !ok {
			return ErrUnknownMember
		}
		if existing != memberID {
			return ErrFencedInstance
		}
	}
	if g.members[memberID] == nil {
		return ErrUnknownMember
	}
	return nil
}

// joinMembers returns the members as the group's leader gets them.
func (g *activeGroup) joinMembers() []JoinMember {
	members := make([]JoinMember, 0, len(g.members))
	for _, m := range g.sortedMembers() {
		members = append(members, JoinMember{ID: m.id, InstanceID: m.instanceID, Metadata: m.metadata(g.protocol)})
	}
	return members
}

// metadata returns the member's metadata for a protocol, or nil if it does not support it.
func (m *member) metadata(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// matches reports whether the member has exactly these protocols and metadata.
func (m *member) matches(protocols []Protocol) bool {
	return slices.EqualFunc(m.protocols, protocols, func(a, b Protocol) bool {
		return a.Name == b.Name && string(a.Metadata) == string(b.Metadata)
	})
}

// assign sets a member's assignment; nil for none.
func (g *activeGroup) assign(m *member, assignment []byte) {
	g.bytes.addOther(len(assignment) - len(m.assignment))
	m.assignment = assignment
}

// assigned returns the total size of all assignments.
func (g *activeGroup) assigned() int {
	n := 0
	for _, m := range g.members {
		n += len(m.assignment)
	}
	return n
}

// A memoryUsage counts the bytes of an active group, and adds them to those of all active groups.
type memoryUsage struct {
	members int // members with their protocols and metadata
	other   int // assignments, pending member ids, the group itself
	total   *int
}

func (m *memoryUsage) addMembers(n int) { m.members += n; *m.total += n }
func (m *memoryUsage) addOther(n int)   { m.other += n; *m.total += n }

// clear subtracts the group from the total.
func (m *memoryUsage) clear() {
	*m.total -= m.members + m.other
	m.members, m.other = 0, 0
}

// Estimates of the memory that is used besides the bytes of names and metadata.
const (
	groupOverhead   = 1024 // maps and timers of an active group
	pendingOverhead = 256  // a pending member id
	memberOverhead  = 64   // a member, and each of its protocols
)

func (m *member) bytes() int {
	return memberOverhead + len(m.id) + len(m.instanceID) + len(m.clientID) + len(m.clientHost) + protocolBytes(m.protocols)
}

func protocolBytes(protocols []Protocol) int {
	n := 0
	for _, p := range protocols {
		n += memberOverhead + len(p.Name) + len(p.Metadata)
	}
	return n
}

// distinct returns the first protocol of each name.
func distinct(protocols []Protocol) []Protocol {
	retained := make([]Protocol, 0, len(protocols))
	seen := make(map[string]bool, len(protocols))
	for _, p := range protocols {
		if !seen[p.Name] {
			seen[p.Name] = true
			retained = append(retained, p)
		}
	}
	return retained
}
