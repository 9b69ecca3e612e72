package group

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/log/record"
)

// An activeConsumerGroup is what the shard's leader knows of a group of the newer protocol. Its members are ahead of the replicated
// ones by the records that are not applied yet.
type activeConsumerGroup struct {
	id string
	consumerGroup
	static           map[string]string          // member id by instance id
	timers           map[string]*consumerTimers // by member id
	topics           TopicsVersion              // for which the partitions were assigned last
	matches          map[string][]string        // topics by regular expression, in the same state of the topics
	matchBytes       int                        // of matches
	matched          time.Time                  // when they were found: members may see other topics by now
	newest           record.Partition           // the highest number that a member has or is to have
	changed          map[string]bool            // members that the next record has: changed or removed
	headerChanged    bool
	outdated         bool      // a new epoch has to begin: see rebalance
	notBefore        time.Time // when it may, if only members have come or gone
	pause            *timer    // until then
	lastHeartbeat    time.Time // that this coordinator has accepted from any member
	bytes            memoryUsage
	unappliedRecords int // records of this group that were proposed here and are not replayed yet
}

// consumerTimers are the timers of one member.
type consumerTimers struct {
	session   *timer        // the member has sent nothing
	rebalance *timer        // the member has not done what it was told to: given up partitions, joined again or asked for its assignment
	silence   time.Duration // of the member when session fires
}

// A consumerRequest is the context in which a request or a timer of such a group is handled.
type consumerRequest struct {
	*StateMachine
	group  *activeConsumerGroup
	topics Topics
	now    time.Time
}

// activateConsumer creates the volatile state of a consumer group, with the stored members if there are any.
func (m *StateMachine) activateConsumer(id string, e *group, now time.Time) consumerRequest {
	g := &activeConsumerGroup{
		id: id, sinceMs: m.config.Date(now), members: map[string]*consumerMember{},
		static: map[string]string{}, timers: map[string]*consumerTimers{}, changed: map[string]bool{},
	}
	g.pause = newConsumerTimer(timerRebalance, g, "")
	g.bytes.total = &m.bytes
	g.bytes.addOther(groupOverhead + len(id))
	e.activeConsumer = g
	cr := m.consumerRequest(g, now)
	if e.consumer == nil {
		return cr
	}
	g.epoch, g.sinceMs = e.consumer.epoch, e.consumer.sinceMs
	for _, id := range slices.Sorted(maps.Keys(e.consumer.members)) {
		member := e.consumer.members[id]
		cr.put(member)
		cr.startSession(member)
		if member.state == mustRevoke {
			m.timers.schedule(g.timers[id].rebalance, now.Add(member.rebalanceTimeout))
		}
		g.outdated = g.outdated || len(member.target) == 0 // it may have joined during the former coordinator's pause
	}
	clear(g.changed)
	return cr
}

func (m *StateMachine) consumerRequest(g *activeConsumerGroup, now time.Time) consumerRequest {
	return consumerRequest{StateMachine: m, group: g, topics: m.config.Topics(), now: now}
}

// deactivateConsumer drops the volatile state of an empty group if it says no more than the stored one.
func (m *StateMachine) deactivateConsumer(g *activeConsumerGroup) {
	if len(g.members) > 0 || g.unappliedRecords > 0 {
		return
	}
	if e := m.groups[g.id]; e != nil && e.activeConsumer == g {
		m.timers.cancel(g.pause)
		g.bytes.clear()
		e.activeConsumer = nil
		m.removeIfEmpty(g.id, e)
	}
}

// consumerOf returns the context for a group of the newer protocol; false if there is none of this name.
func (m *StateMachine) consumerOf(id string, now time.Time) (consumerRequest, bool) {
	e := m.groups[id]
	switch {
	case e == nil || e.active != nil:
		return consumerRequest{}, false
	case e.activeConsumer != nil:
		return m.consumerRequest(e.activeConsumer, now), true
	case e.consumer != nil:
		return m.activateConsumer(id, e, now), true
	default:
		return consumerRequest{}, false
	}
}

// checkTopics returns an error while this node has not heard of all topics that the group consumes, as just after a change of the
// coordinator. They would be taken for deleted ones.
func (cr consumerRequest) checkTopics() error {
	if cr.topics.Knows(cr.group.newest) || cr.group.newest == 0 && !cr.group.hasPartitions() {
		return nil
	}
	return ErrNotReady
}

// hasPartitions reports whether a member has partitions, or is to get some.
func (g *activeConsumerGroup) hasPartitions() bool {
	for _, member := range g.members {
		if len(member.target)+len(member.assigned) > 0 {
			return true
		}
	}
	return false
}

// put adds a member, or replaces the one of the same id.
func (cr consumerRequest) put(member *consumerMember) {
	g := cr.group
	if old := g.members[member.id]; old != nil {
		if old == member {
			return
		}
		g.bytes.addMembers(-old.bytes())
		if old.instanceID != member.instanceID && g.static[old.instanceID] == member.id {
			delete(g.static, old.instanceID)
		}
	} else {
		g.timers[member.id] = &consumerTimers{
			session: newConsumerTimer(timerSession, g, member.id), rebalance: newConsumerTimer(timerRebalance, g, member.id),
		}
	}
	if len(g.members) == 0 {
		g.sinceMs = cr.config.Date(cr.now)
	}
	g.members[member.id] = member
	if n := len(member.target); n > 0 {
		g.newest = max(g.newest, member.target[n-1])
	}
	if n := len(member.assigned); n > 0 {
		g.newest = max(g.newest, member.assigned[n-1].number)
	}
	g.bytes.addMembers(member.bytes())
	if member.instanceID != "" {
		g.static[member.instanceID] = member.id
	}
	g.changed[member.id] = true
}

// remove removes a member. What it had is free.
func (cr consumerRequest) remove(member *consumerMember) {
	g := cr.group
	timers := g.timers[member.id]
	cr.timers.cancel(timers.session)
	cr.timers.cancel(timers.rebalance)
	delete(g.timers, member.id)
	delete(g.members, member.id)
	if g.static[member.instanceID] == member.id {
		delete(g.static, member.instanceID)
	}
	g.bytes.addMembers(-member.bytes())
	g.changed[member.id] = true
	g.outdated = true
	if len(g.members) == 0 {
		g.sinceMs = cr.config.Date(cr.now)
	}
}

// store adds a record with all that has changed since the last one.
func (cr consumerRequest) store() {
	g := cr.group
	if len(g.changed) == 0 && !g.headerChanged {
		return
	}
	var removed []string
	var changed []*consumerMember
	for _, id := range slices.Sorted(maps.Keys(g.changed)) {
		if member := g.members[id]; member != nil {
			changed = append(changed, member)
		} else {
			removed = append(removed, id)
		}
	}
	cr.addRecords(appendConsumerRecord(nil, g.id, &g.consumerGroup, removed, changed))
	g.unappliedRecords++
	clear(g.changed)
	g.headerChanged = false
}

// rebalance begins a new epoch if members, subscriptions or topics have changed, and computes what each member is to have in it.
func (cr consumerRequest) rebalance() {
	g := cr.group
	switch {
	case !g.outdated, cr.checkTopics() != nil: // the next request continues
		return
	case cr.now.Before(g.notBefore):
		cr.timers.schedule(g.pause, g.notBefore)
		return
	}
	g.outdated = false
	if g.epoch == math.MaxInt32 {
		g.epoch = 0
	}
	g.epoch++
	g.headerChanged = true
	in := assignorInput{members: make([]assignorMember, 0, len(g.members))}
	members := g.sortedMembers()
	indexes := map[string]int{}         // of topics
	subscriptions := map[string][]int{} // members with the same one share it
	for _, member := range members {
		key := strings.Join(member.topics, "\x00") + "\x00\x00" + member.expression
		subscribed, known := subscriptions[key]
		if !known {
			for _, topic := range cr.subscription(member) {
				partitions := cr.topics.Partitions(topic)
				if len(partitions) == 0 {
					continue
				}
				if _, listed := indexes[topic]; !listed {
					indexes[topic] = len(in.topics)
					in.topics = append(in.topics, partitions)
				}
				subscribed = append(subscribed, indexes[topic])
			}
			slices.Sort(subscribed)
			subscriptions[key] = subscribed
		}
		in.members = append(in.members, assignorMember{topics: subscribed, current: member.target})
	}
	cr.gatherJoins(&in)
	for i, target := range in.assign(g.assignor()) {
		if member := members[i]; !slices.Equal(member.target, target) {
			changed := *member
			changed.target = target
			cr.put(&changed)
		}
	}
}

// minPause is the shortest pause that is worth a timer.
const minPause = 100 * time.Millisecond

// gatherJoins delays the next epoch of a large group, since many members may come one after the other, and computing the assignment
// takes as long as the group is large.
func (cr consumerRequest) gatherJoins(in *assignorInput) {
	size := len(in.members)
	for _, partitions := range in.topics {
		size += len(partitions)
	}
	if pause := time.Duration(size) * cr.config.ConsumerAssignmentPause; pause >= minPause {
		cr.group.notBefore = cr.now.Add(pause)
	}
}

// mustRebalance begins a new epoch without a pause: topics or subscriptions have changed, and members may have what they should not.
func (g *activeConsumerGroup) mustRebalance() { g.outdated, g.notBefore = true, time.Time{} }

// sortedMembers returns the members in the order in which an assignor serves them: static ones first, by instance id, so that a member
// that comes back with another id gets the same partitions.
func (g *activeConsumerGroup) sortedMembers() []*consumerMember {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *consumerMember) int {
		switch {
		case a.instanceID != "" && b.instanceID != "":
			return strings.Compare(a.instanceID, b.instanceID)
		case a.instanceID != "":
			return -1
		case b.instanceID != "":
			return 1
		default:
			return strings.Compare(a.id, b.id)
		}
	})
}

// assignor returns the assignor that most members prefer.
func (g *consumerGroup) assignor() string {
	votes := map[string]int{}
	for _, member := range g.members {
		votes[member.assignor]++
	}
	best := assignors[0]
	for _, name := range assignors {
		if votes[name] > votes[best] {
			best = name
		}
	}
	return best
}

// state returns the group's state as clients are told.
func (g *consumerGroup) state() State {
	if len(g.members) == 0 {
		return StateEmpty
	}
	for _, member := range g.members {
		if member.epoch != g.epoch || member.state != reconciled {
			return StateReconciling
		}
	}
	return StateStable
}

// bytes estimates the memory of a member.
func (m *consumerMember) bytes() int {
	n := memberOverhead*4 + len(m.id) + len(m.instanceID) + len(m.rack) + len(m.clientID) + len(m.clientHost) + len(m.expression)
	for _, topic := range m.topics {
		n += 16 + len(topic)
	}
	if m.classic != nil {
		n += protocolBytes(m.classic.protocols)
	}
	return n + 4*len(m.target) + 8*(len(m.assigned)+len(m.revoked))
}
