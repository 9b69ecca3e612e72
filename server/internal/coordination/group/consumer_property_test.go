package group

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/stela-db/stela/log/record"
)

// testTopics are topics that tests create, delete and enlarge.
type testTopics struct {
	names   map[string][]record.Partition
	next    record.Partition
	version TopicsVersion
}

func (s *testTopics) add(name string, count int) {
	for range count {
		s.names[name] = append(s.names[name], s.next)
		s.next++
	}
	s.version.Partitions += count
}

func (s *testTopics) remove(name string) {
	delete(s.names, name)
	s.version.Deletions++
}

func (s *testTopics) Version() TopicsVersion                     { return s.version }
func (s *testTopics) Partitions(topic string) []record.Partition { return s.names[topic] }

func (s *testTopics) Find(p record.Partition) (topic string, index int32, ok bool) {
	for name, partitions := range s.names {
		if i := slices.Index(partitions, p); i >= 0 {
			return name, int32(i), true
		}
	}
	return "", 0, false
}

func (s *testTopics) Knows(p record.Partition) bool { return p < s.next }

func (s *testTopics) Match(expression string) (matches []string, err error) {
	compiled, err := regexp.Compile("^(?:" + expression + ")$")
	if err != nil {
		return nil, ErrInvalidExpression
	}
	for _, name := range slices.Sorted(maps.Keys(s.names)) {
		if compiled.MatchString(name) {
			matches = append(matches, name)
		}
	}
	return matches, nil
}

// A consumerWorld is one group, its members as their clients are written, and the topics.
type consumerWorld struct {
	t        *rapid.T
	now      time.Time
	config   Config
	topics   *testTopics
	leader   *StateMachine
	follower *StateMachine
	flight   []Effects // decided, not committed
	deadline time.Time
	token    uint64
	ids      int
	clients  []*testConsumer
	waiting  map[uint64]sentRequest
	reliable bool // no response is lost any more
}

type sentRequest struct {
	client  *testConsumer
	request Request
}

// A testConsumer is a client of either protocol.
type testConsumer struct {
	id, instance string
	classic      bool
	topics       []string
	expression   string
	assignor     string
	epoch        int32 // or generation
	waits        bool  // for a response
	full         bool  // the last response was lost: send everything
	owned        []record.Partition
	assigned     []record.Partition // as it was told last; it has not acted on it yet
	told         bool               // assigned is set
	// Of the older protocol:
	gradual bool          // it gives up only what it has to
	synced  bool          // it has its assignment of this generation
	members []JoinMember  // if it is the leader
	version TopicsVersion // when it joined: the leader joins again for newer topics
}

func newConsumerWorld(t *rapid.T) *consumerWorld {
	w := &consumerWorld{
		t: t, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), waiting: map[uint64]sentRequest{},
		topics: &testTopics{names: map[string][]record.Partition{}, next: 1},
	}
	w.config = Config{
		NewMemberID: func() string { w.ids++; return fmt.Sprint("new-", w.ids) }, Topics: func() Topics { return w.topics },
		ConsumerAssignmentPause: rapid.SampledFrom([]time.Duration{0, time.Second}).Draw(t, "pause"), // with one, joins are gathered
	}
	w.topics.add("a", 5)
	w.topics.add("b", 3)
	w.leader, w.follower = New(w.config), New(w.config)
	w.apply(w.leader.Lead(w.now))
	return w
}

func (w *consumerWorld) apply(e Effects) {
	w.deadline = e.NextTick
	w.flight = append(w.flight, e)
}

// commit commits the first n pending Effects and delivers their responses.
func (w *consumerWorld) commit(n int) {
	done := w.flight[:n]
	w.flight = w.flight[n:]
	for _, e := range done {
		for _, entry := range e.Records {
			for _, m := range []*StateMachine{w.leader, w.follower} {
				if err := m.Replay(entry, nil); err != nil {
					w.t.Fatal(err)
				}
			}
		}
		for _, reply := range e.Responses {
			sent := w.waiting[reply.Token]
			delete(w.waiting, reply.Token)
			sent.client.waits = false
			if !w.reliable && rapid.IntRange(0, 9).Draw(w.t, "lost") == 0 {
				sent.client.full = true
				continue
			}
			w.receive(sent.client, sent.request, reply)
		}
	}
}

// send sends what the client has to send next.
func (w *consumerWorld) send(c *testConsumer) {
	if c.waits {
		return
	}
	c.waits = true
	w.token++
	request := c.consumerRequest()
	if c.classic {
		request = c.classicRequest(w.topics)
	}
	w.waiting[w.token] = sentRequest{c, request}
	w.apply(w.leader.Handle(w.now, w.token, request))
}

func (c *testConsumer) consumerRequest() Request {
	r := &ConsumerHeartbeat{Group: "g", MemberID: c.id, InstanceID: c.instance, Epoch: c.epoch, RebalanceTimeout: -1}
	if c.epoch == 0 || c.full {
		r.RebalanceTimeout, r.Topics, r.Assignor = time.Minute, append([]string{}, c.topics...), c.assignor
		r.Expression = &c.expression
	}
	if c.epoch == 0 {
		c.owned, c.assigned, c.told = nil, nil, false
	}
	if !c.told { // otherwise it is about to change what it has
		r.Owned = append([]record.Partition{}, c.owned...)
	}
	c.full = false
	return r
}

// classicRequest is what a client of the older protocol sends. Unless it is gradual it gives up everything before it joins.
func (c *testConsumer) classicRequest(topics Topics) Request {
	if len(c.members) > 0 && c.synced && c.version != topics.Version() {
		c.epoch, c.synced = 0, false
	}
	switch {
	case c.epoch <= 0:
		if !c.gradual {
			c.owned = nil
		}
		c.assigned, c.told = nil, false
		return &Join{
			Group: "g", MemberID: c.id, InstanceID: c.instance, ClientID: "c", ProtocolType: consumerProtocol,
			Protocols:      []Protocol{{Name: "range", Metadata: ownedMetadata(topics, c.topics, c.owned)}},
			SessionTimeout: 45 * time.Second, RebalanceTimeout: time.Minute, CanSkipAssignment: true,
		}
	case c.synced:
		return &Heartbeat{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.epoch}
	}
	r := &Sync{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.epoch}
	if len(c.members) > 0 {
		r.Assignments = assignAsLeader(topics, c.members)
	}
	return r
}

// assignAsLeader is what the leader of a group of the older protocol does.
func assignAsLeader(topics Topics, members []JoinMember) []Assignment {
	var in assignorInput
	indexes := map[string]int{}
	for _, m := range members {
		names, _ := parseSubscription(m.Metadata)
		var subscribed []int
		for _, name := range names {
			if _, known := indexes[name]; !known {
				indexes[name] = len(in.topics)
				in.topics = append(in.topics, topics.Partitions(name))
			}
			subscribed = append(subscribed, indexes[name])
		}
		slices.Sort(subscribed)
		in.members = append(in.members, assignorMember{topics: subscribed})
	}
	owner := map[record.Partition]int{}
	for i, m := range members {
		for _, p := range parseOwned(m.Metadata, topics) {
			owner[p] = i
		}
	}
	var assignments []Assignment
	for i, target := range in.assign(assignorRange) {
		target = slices.DeleteFunc(target, func(p record.Partition) bool { // when the owner has given it up, it joins again
			member, owned := owner[p]
			return owned && member != i
		})
		assignments = append(assignments, Assignment{MemberID: members[i].ID, Data: appendAssignment(nil, 1, topics, target)})
	}
	return assignments
}

// receive acts on a response. A member that is told to join again gives up everything.
func (w *consumerWorld) receive(c *testConsumer, request Request, reply Reply) {
	if c.epoch == epochLeave {
		return
	}
	if reply.Err != nil {
		switch {
		case errors.Is(reply.Err, ErrMemberIDRequired):
			c.id = reply.Response.(*JoinResult).MemberID
		case errors.Is(reply.Err, ErrNotReady), errors.Is(reply.Err, ErrLeadershipLost), errors.Is(reply.Err, ErrUnreleasedInstance):
		case errors.Is(reply.Err, ErrRebalanceInProgress):
			c.epoch, c.synced = 0, false
		case errors.Is(reply.Err, ErrUnknownMember), errors.Is(reply.Err, ErrFencedEpoch), errors.Is(reply.Err, ErrIllegalGeneration), errors.Is(reply.Err, ErrGroupNotFound):
			if c.classic && errors.Is(reply.Err, ErrUnknownMember) {
				c.id = ""
			}
			c.epoch, c.synced, c.owned, c.assigned, c.told = 0, false, nil, nil, false
		default:
			w.t.Fatalf("%+v is answered %v", request, reply.Err)
		}
		return
	}
	switch result := reply.Response.(type) {
	case *ConsumerHeartbeatResult:
		if c.epoch = result.Epoch; result.Assigned != nil {
			c.assigned, c.told = result.Assigned, true
		}
	case *JoinResult:
		c.id, c.epoch, c.synced, c.members = result.MemberID, result.Generation, false, result.Members
		if c.version = w.topics.Version(); result.SkipAssignment {
			c.version = TopicsVersion{} // it does not know what the assignment was made for
		}
	case *SyncResult:
		assigned, ok := parseAssignment(result.Assignment, w.topics)
		if !ok && len(result.Assignment) > 0 {
			w.t.Fatalf("assignment %x", result.Assignment)
		}
		c.synced, c.assigned, c.told = true, assigned, true
	}
}

// act has a client do what it was told: it consumes exactly what it was assigned.
func (c *testConsumer) act() {
	if !c.told || c.waits {
		return
	}
	if c.gradual && slices.ContainsFunc(c.owned, func(p record.Partition) bool { return !slices.Contains(c.assigned, p) }) {
		c.epoch, c.synced = 0, false // the others wait for what it has given up
	}
	c.owned, c.told = c.assigned, false
}

func (w *consumerWorld) advance(d time.Duration) {
	end := w.now.Add(d)
	for !w.deadline.IsZero() && !w.deadline.After(end) {
		if w.deadline.After(w.now) {
			w.now = w.deadline
		}
		w.apply(w.leader.Tick(w.now))
	}
	w.now = end
}

// failover makes the follower the leader. Records that are not committed are lost, with all responses that are on their way.
func (w *consumerWorld) failover(lost int) {
	w.commit(len(w.flight) - lost)
	w.flight = nil
	w.leader.Follow()
	for _, sent := range w.waiting {
		sent.client.waits, sent.client.full = false, true
	}
	clear(w.waiting)
	w.leader, w.follower = w.follower, New(w.config)
	if err := w.leader.Rows(w.follower.Load); err != nil {
		w.t.Fatal(err)
	}
	w.apply(w.leader.Lead(w.now))
}

// isMember reports whether the group knows the client.
func (w *consumerWorld) isMember(c *testConsumer) bool {
	e := w.leader.groups["g"]
	switch {
	case e == nil:
		return false
	case e.active != nil:
		return e.active.members[c.id] != nil
	default:
		g := e.consumerState()
		return g != nil && g.members[c.id] != nil && g.members[c.id].epoch != epochStaticLeft
	}
}

// check checks that no two members consume a partition, and that the replicas agree.
func (w *consumerWorld) check() {
	owner := map[record.Partition]string{}
	for _, c := range w.clients {
		if !w.isMember(c) {
			continue // it will notice
		}
		for _, p := range c.owned {
			if _, _, exists := w.topics.Find(p); !exists {
				continue
			}
			if other, taken := owner[p]; taken {
				w.t.Fatalf("%s and %s both consume partition %d", other, c.id, p)
			}
			owner[p] = c.id
		}
	}
	if diff := cmp.Diff(rowsOf(w.t, w.leader), rowsOf(w.t, w.follower)); diff != "" {
		w.t.Fatalf("leader and follower differ: %s", diff)
	}
	total := 0
	for _, e := range w.leader.groups {
		if g := e.activeConsumer; g != nil {
			w.checkConsumerGroup(e, g)
			total += g.bytes.members + g.bytes.other
		}
		if e.active != nil {
			total += e.active.bytes.members + e.active.bytes.other
		}
	}
	if total != w.leader.bytes {
		w.t.Fatalf("%d bytes of all groups, counted as %d", total, w.leader.bytes)
	}
}

func (w *consumerWorld) checkConsumerGroup(e *group, g *activeConsumerGroup) {
	size := 0
	for id, m := range g.members {
		size += m.bytes()
		if m.id != id || g.timers[id] == nil || g.timers[id].session.index < 0 || m.instanceID != "" && g.static[m.instanceID] != id {
			w.t.Fatalf("member %s: %+v", id, m)
		}
		if m.state == mustRevoke && g.timers[id].rebalance.index < 0 {
			w.t.Fatalf("member %s may keep its partitions for ever", id)
		}
	}
	if size != g.bytes.members || len(g.timers) != len(g.members) || len(g.changed) > 0 {
		w.t.Fatalf("group: %d bytes, counted as %d; %d timers of %d members; %v not stored", size, g.bytes.members, len(g.timers), len(g.members), g.changed)
	}
	if g.unappliedRecords > 0 {
		return
	}
	stored := e.consumer
	if stored == nil && len(g.members) == 0 {
		return
	}
	for id, m := range g.members {
		if stored.members[id] == nil || string(appendConsumerMember(nil, m)) != string(appendConsumerMember(nil, stored.members[id])) {
			w.t.Fatalf("member %s is not stored as it is", id)
		}
	}
	if len(stored.members) != len(g.members) || stored.epoch != g.epoch {
		w.t.Fatalf("%d members in epoch %d, %d stored in epoch %d", len(g.members), g.epoch, len(stored.members), stored.epoch)
	}
}

// settle lets all clients work until nothing changes, and checks that every partition is consumed.
func (w *consumerWorld) settle() {
	w.reliable = true
	for range 40 { // until the sessions of those that are gone have ended
		w.advance(5 * time.Second)
		for _, c := range w.clients {
			w.send(c)
			w.commit(len(w.flight))
			c.act()
			w.check()
		}
	}
	owned := map[record.Partition]bool{}
	for _, c := range w.clients {
		for _, p := range c.owned {
			owned[p] = true
		}
	}
	for _, c := range w.clients {
		if !w.isMember(c) {
			w.t.Fatalf("%+v is not a member", c)
		}
		matches, _ := w.topics.Match(c.expression)
		for _, topic := range append(matches, c.topics...) {
			for _, p := range w.topics.Partitions(topic) {
				if !owned[p] {
					w.t.Fatalf("nobody consumes partition %d of %s; %s", p, topic, w.describe())
				}
			}
		}
	}
}

func (w *consumerWorld) describe() string {
	var b strings.Builder
	for _, c := range w.clients {
		fmt.Fprintf(&b, "\n%+v", *c)
	}
	if g := w.leader.groups["g"].consumerState(); g != nil {
		for _, m := range g.members {
			fmt.Fprintf(&b, "\nepoch %d: %+v", g.epoch, *m)
		}
	}
	return b.String()
}

// TestConsumerGroups lets clients of both protocols join, leave and disappear, while topics and leaders change.
func TestConsumerGroups(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newConsumerWorld(t)
		client := func() *testConsumer {
			if len(w.clients) == 0 {
				t.Skip("no client") // only this step: rapid draws another one
			}
			return w.clients[rapid.IntRange(0, len(w.clients)-1).Draw(t, "client")]
		}
		drop := func(c *testConsumer) {
			w.clients = slices.DeleteFunc(w.clients, func(other *testConsumer) bool { return other == c })
		}
		w.t = t
		t.Repeat(map[string]func(*rapid.T){
			"": func(*rapid.T) { w.check() },
			"start": func(t *rapid.T) {
				if len(w.clients) == 5 {
					t.Skip("enough") // likewise
				}
				w.ids++
				c := &testConsumer{
					topics:   rapid.SampledFrom([][]string{{"a"}, {"a", "b"}, {"b"}, {"a", "b"}, {"c"}}).Draw(t, "topics"),
					assignor: rapid.SampledFrom([]string{"", "uniform", "range"}).Draw(t, "assignor"),
					classic:  rapid.IntRange(0, 3).Draw(t, "classic") == 0,
				}
				if rapid.IntRange(0, 3).Draw(t, "static") == 0 {
					c.instance = fmt.Sprint("i", w.ids)
				}
				if c.classic {
					c.gradual = rapid.Bool().Draw(t, "gradual")
				} else {
					c.id = fmt.Sprint("m", w.ids)
					c.expression = rapid.SampledFrom([]string{"", "", "a|c"}).Draw(t, "expression")
				}
				w.clients = append(w.clients, c)
				w.send(c)
			},
			"send":  func(*rapid.T) { w.send(client()) },
			"send2": func(*rapid.T) { w.send(client()) },
			"act":   func(*rapid.T) { client().act() },
			"act2":  func(*rapid.T) { client().act() },
			"leave": func(*rapid.T) {
				c := client()
				if c.waits {
					return
				}
				drop(c)
				w.token++
				var r Request = &ConsumerHeartbeat{Group: "g", MemberID: c.id, Epoch: epochLeave}
				if c.classic {
					r = &Leave{Group: "g", Members: []LeaveMember{{MemberID: c.id}}}
				}
				w.waiting[w.token] = sentRequest{&testConsumer{epoch: -1}, &Describe{}}
				w.apply(w.leader.Handle(w.now, w.token, r))
			},
			"restart": func(*rapid.T) {
				c := client()
				if c.instance == "" || c.waits {
					return
				}
				drop(c)
				next := &testConsumer{instance: c.instance, topics: c.topics, expression: c.expression, assignor: c.assignor, classic: c.classic, gradual: c.gradual}
				if !c.classic {
					w.ids++
					next.id = fmt.Sprint("m", w.ids)
					w.token++
					w.waiting[w.token] = sentRequest{&testConsumer{epoch: -1}, &Describe{}}
					w.apply(w.leader.Handle(w.now, w.token, &ConsumerHeartbeat{Group: "g", MemberID: c.id, InstanceID: c.instance, Epoch: epochStaticLeft}))
				}
				w.clients = append(w.clients, next)
			},
			"die": func(*rapid.T) { drop(client()) },
			"subscribe": func(t *rapid.T) {
				if c := client(); !c.classic {
					c.topics, c.full = rapid.SampledFrom([][]string{{"a"}, {"b"}, {"a", "b"}}).Draw(t, "topics"), true
				}
			},
			"grow": func(t *rapid.T) {
				if name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "topic"); len(w.topics.names[name]) < 8 {
					w.topics.add(name, 1)
				}
			},
			"delete":   func(t *rapid.T) { w.topics.remove(rapid.SampledFrom([]string{"a", "c"}).Draw(t, "topic")) },
			"advance":  func(t *rapid.T) { w.advance(time.Duration(rapid.IntRange(1, 50).Draw(t, "seconds")) * time.Second) },
			"commit":   func(t *rapid.T) { w.commit(rapid.IntRange(0, len(w.flight)).Draw(t, "commits")) },
			"commits":  func(*rapid.T) { w.commit(len(w.flight)) },
			"failover": func(t *rapid.T) { w.failover(rapid.IntRange(0, len(w.flight)).Draw(t, "lost")) },
		})
		w.commit(len(w.flight))
		w.settle()
	})
}

// ownedMetadata returns the metadata of a member that still has partitions, as clients that give up only some of them send it.
func ownedMetadata(topics Topics, subscribed []string, owned []record.Partition) []byte {
	b := appendSubscription(nil, subscribed)
	binary.BigEndian.PutUint16(b, 1)
	// An assignment has the same format after its version, with the data that ends it.
	assignment := appendAssignment(nil, 0, topics, owned)
	return append(b, assignment[2:len(assignment)-4]...)
}
