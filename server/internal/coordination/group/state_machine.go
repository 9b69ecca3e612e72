package group

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A StateMachine holds all groups of one shard. Its methods must not be called concurrently.
type StateMachine struct {
	config Config
	groups map[string]*group
	bytes  int // memory of all active groups

	// The fields below are volatile and used only by the shard's leader.
	leading        bool
	timers         timerHeap
	retention      retentionCheck
	shrunk         []*activeConsumerGroup // that have lost members in the current Tick
	pendingEffects Effects                // of the current call
}

// A group is the whole state of one group.
type group struct {
	stored  *storedGroup                       // replicated; nil before the first generation
	offsets map[string]map[int32]*storedOffset // replicated; by topic and partition
	pending map[int64]*pendingOffsets          // replicated; of transactions that have not ended, by producer id
	active  *activeGroup                       // volatile; nil if it would not say more than stored

	// A group of the newer protocol has these in place of stored and active.
	consumer       *consumerGroup
	activeConsumer *activeConsumerGroup
}

// Effects are the results of a request, or of a Tick.
type Effects struct {
	// Records are to be replicated in this order, and replayed once they are committed.
	Records [][]byte
	// Responses must not be sent before all records of this and of earlier Effects are committed: they may depend on any of
	// them. If a record is rejected or its outcome is unknown, the leadership has to end (see Follow).
	Responses []Reply
	// NextTick is the latest time for the next Tick; zero for never.
	NextTick time.Time
}

// A Reply is the response to the request that was handled with its Token.
type Reply struct {
	Token    uint64
	Response Response // may be set together with Err, as the request's documentation says
	Err      error
}

// New returns a StateMachine without groups that does not lead.
func New(config Config) *StateMachine {
	return &StateMachine{config: config.withDefaults(), groups: map[string]*group{}}
}

// Lead starts a leadership. All records that were committed before must have been replayed. Members of all
// groups keep their generation; each has the rest of its session timeout from now on.
func (m *StateMachine) Lead(now time.Time) Effects {
	m.dropActive()
	m.leading = true
	m.retention = retentionCheck{next: now.Add(m.config.RetentionCheckInterval)}
	for _, id := range slices.Sorted(maps.Keys(m.groups)) {
		switch e := m.groups[id]; {
		case e.stored != nil && len(e.stored.members) > 0:
			m.activate(id, e, now)
		case e.consumer != nil && len(e.consumer.members) > 0:
			m.activateConsumer(id, e, now)
		}
	}
	return m.effects()
}

// Follow ends a leadership. Parked requests get ErrLeadershipLost.
func (m *StateMachine) Follow() Effects {
	m.dropActive()
	m.leading = false
	effects := m.effects()
	effects.NextTick = time.Time{}
	return effects
}

// dropActive drops all volatile state.
func (m *StateMachine) dropActive() {
	for _, id := range slices.Sorted(maps.Keys(m.groups)) {
		e := m.groups[id]
		if g := e.activeConsumer; g != nil {
			g.bytes.clear()
			e.activeConsumer = nil
			m.removeIfEmpty(id, e)
		}
		if e.active == nil {
			continue
		}
		t := m.newGroupRequest(time.Time{}, e.active)
		for _, member := range e.active.sortedMembers() {
			t.respondJoin(member, &JoinResult{MemberID: member.id, Generation: NoGeneration}, ErrLeadershipLost)
			t.respondSync(member, &SyncResult{}, ErrLeadershipLost)
		}
		e.active.bytes.clear()
		e.active = nil
		m.removeIfEmpty(id, e)
	}
	m.timers = nil
}

// Handle handles a client's request on the leader. The response carries the token and may come from
// a later call. The token must not be 0 or that of another parked request.
func (m *StateMachine) Handle(now time.Time, token uint64, request Request) Effects {
	if !m.leading {
		return Effects{Responses: []Reply{{Token: token, Err: ErrLeadershipLost}}}
	}
	switch r := request.(type) {
	case *ConsumerHeartbeat:
		result, err := m.consumerHeartbeat(now, r)
		reply(m, token, result, err)
	case *ConsumerDescribe:
		result, err := m.describeConsumerGroup(r)
		reply(m, token, result, err)
	case *Join:
		m.handleJoin(now, token, r)
	case *Sync:
		m.handleSync(now, token, r)
	case *Heartbeat:
		m.respond(token, nil, m.heartbeat(now, r))
	case *Leave:
		result, err := m.leave(now, r)
		reply(m, token, result, err)
	case *OffsetCommit:
		result, err := m.commitOffsets(now, r)
		reply(m, token, result, err)
	case *TransactionalCommit:
		result, err := m.commitPending(now, r)
		reply(m, token, result, err)
	case *EndTransaction:
		m.endTransaction(r)
		m.respond(token, nil, nil)
	case *OffsetFetch:
		result, err := m.fetchOffsets(r)
		reply(m, token, result, err)
	case *OffsetDelete:
		result, err := m.deleteOffsets(r)
		reply(m, token, result, err)
	case *Describe:
		m.respond(token, m.describe(r), nil)
	case *List:
		m.respond(token, m.list(r), nil)
	case *Inspect:
		m.respond(token, m.inspect(r), nil)
	case *Delete:
		m.respond(token, nil, m.deleteGroup(r))
	case *DeletePartitionOffsets:
		m.deletePartitionOffsets(r)
		m.respond(token, nil, nil)
	default:
		panic(fmt.Sprintf("BUG: group request %T", request))
	}
	return m.effects()
}

// Tick handles everything that is due on the leader: sessions time out, rebalances continue without the members that have not
// joined, and offsets expire.
func (m *StateMachine) Tick(now time.Time) Effects {
	if !m.leading {
		return Effects{}
	}
	for due := m.timers.next(now); due != nil; due = m.timers.next(now) {
		m.onTimer(now, due)
	}
	m.rebalanceShrunk(now)
	m.expireOffsets(now)
	return m.effects()
}

func (m *StateMachine) onTimer(now time.Time, due *timer) {
	if due.consumer != nil {
		m.onConsumerTimer(now, due)
		return
	}
	t := m.newGroupRequest(now, due.group)
	switch due.kind {
	case timerSession:
		t.expireMember(due.member)
	case timerPendingMember:
		t.dropPending(due.member)
		t.completeIfAllJoined()
		m.deactivate(due.group)
	case timerJoin:
		t.endJoin()
		m.deactivate(due.group)
	case timerSync:
		t.endSync()
	case timerRebalance:
	}
}

func (m *StateMachine) respond(token uint64, response Response, err error) {
	m.pendingEffects.Responses = append(m.pendingEffects.Responses, Reply{Token: token, Response: response, Err: err})
}

// reply responds with either a response or an error.
func reply[R any](m *StateMachine, token uint64, response *R, err error) {
	if err != nil {
		m.respond(token, nil, err)
		return
	}
	m.respond(token, response, nil)
}

func (m *StateMachine) effects() Effects {
	effects := m.pendingEffects
	m.pendingEffects = Effects{}
	effects.NextTick = m.timers.nextDeadline()
	if due := m.retention.nextCheck(); effects.NextTick.IsZero() || due.Before(effects.NextTick) {
		effects.NextTick = due
	}
	return effects
}

// find returns a group, and activates it if necessary; nil if it does not exist. A group that has only offsets is
// empty.
func (m *StateMachine) find(id string, now time.Time) *activeGroup {
	e := m.groups[id]
	if e == nil {
		return nil
	}
	if e.active == nil {
		m.activate(id, e, now)
	}
	return e.active
}

// checkNewGroup returns an error if a group that does not exist yet cannot be created.
func (m *StateMachine) checkNewGroup(id string) error {
	switch {
	case m.config.IsQueue(id):
		return ErrShareGroup
	case len(m.groups) >= m.config.MaxGroups:
		return ErrTooManyGroups
	}
	return nil
}

// findOrCreate is find for a request that may create the group.
func (m *StateMachine) findOrCreate(id string, now time.Time) (*activeGroup, error) {
	if g := m.find(id, now); g != nil {
		return g, nil
	}
	if err := m.checkNewGroup(id); err != nil {
		return nil, err
	}
	e := &group{active: newActiveGroup(id, m.config.Date(now), &m.bytes)}
	m.groups[id] = e
	return e.active, nil
}

// activate creates the volatile state of a group from the stored one.
func (m *StateMachine) activate(id string, e *group, now time.Time) {
	g := newActiveGroup(id, m.config.Date(now), &m.bytes)
	e.active = g
	if e.stored == nil {
		return
	}
	s := e.stored
	g.generation, g.protocolType, g.protocol, g.sinceMs = s.generation, s.protocolType, s.protocol, s.sinceMs
	if len(s.members) == 0 {
		return
	}
	g.state, g.inherited = StateStable, true
	for _, stored := range s.members {
		member := &member{storedMember: stored}
		g.insert(member)
		m.timers.schedule(member.session, now.Add(member.sessionTimeout))
	}
	g.leader = s.leader
}

// deactivate drops the volatile state of an empty group if it says no more than the stored one.
func (m *StateMachine) deactivate(g *activeGroup) {
	if g.state != StateEmpty || len(g.pendingJoin) > 0 || g.unappliedRecords > 0 {
		return
	}
	if e := m.groups[g.id]; e != nil && e.active == g {
		g.bytes.clear()
		e.active = nil
		m.removeIfEmpty(g.id, e)
	}
}

// removeIfEmpty removes a group that has no state left.
func (m *StateMachine) removeIfEmpty(id string, e *group) {
	if e.stored == nil && e.active == nil && e.consumer == nil && e.activeConsumer == nil && len(e.offsets) == 0 && len(e.pending) == 0 {
		delete(m.groups, id)
	}
}
