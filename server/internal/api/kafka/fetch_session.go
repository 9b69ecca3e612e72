package kafka

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A fetchSession remembers the partitions that a client fetches (KIP-227). A request names only those whose offset has changed, and
// the response has only those with something new.
//
// A session belongs to the connection on which it was started, and ends with it. Clients read from a node through one connection, and
// send a full request when their session is unknown. So nobody else can use or evict a session, and one that is not used ends when the
// idle connection is closed. A connection's requests are handled one after another, so there is no lock.
//
// When Limits.FetchSessions or maxSessionMemory is reached, clients get session id 0, and go on with full requests.
type fetchSession struct {
	id         int32
	epoch      int32 // that the next request must have
	usesIDs    bool  // topics are named by id, as from version 13 on
	topics     map[string]*sessionTopic
	partitions []*sessionPartition // in the order in which they are fetched, see moveServedBack
	byKey      map[sessionKey]*sessionPartition
	memory     int64 // of topics and partitions
	reserved   int64 // of Server.sessionMemory: the most that memory was

	// With what the partitions were looked up. While it is the same, they are not looked up again.
	view      *meta.View
	rules     *access.Rules
	principal access.Principal
}

type sessionTopic struct {
	name       string // with ids: empty until the topic was found
	id         record.TopicID
	partitions int
}

type sessionKey struct {
	topic *sessionTopic
	index int32
}

type sessionPartition struct {
	requestedPartition
	topic          *sessionTopic
	partition      *broker.Partition // nil: it has to be looked up
	err            error             // why there is none
	highWatermark  record.Offset     // in the last response; -1 after an error, so that the next one has the partition again
	logStartOffset record.Offset
	served         bool // the current response has batches of it
	removed        bool // it is no longer in byKey, and enterSession is about to drop it from partitions
}

const (
	// maxSessionMemory bounds the memory of all sessions, which is estimated with the constants below.
	maxSessionMemory      = 128 << 20
	sessionTopicBytes     = 160 // without its name
	sessionPartitionBytes = 208
)

// enterSession finds the session that a request continues, and updates it. A full request ends the session that it names.
func (f *fetchHandler) enterSession() error {
	c := f.request.connection
	s := c.fetchSession
	if f.epoch == initialEpoch || f.epoch == finalEpoch {
		if s != nil && (f.epoch == initialEpoch || s.id == f.session) {
			c.endFetchSession()
		}
		f.session = 0
		return nil
	}
	switch {
	case s == nil || s.id != f.session:
		return errNoSession
	case s.epoch != f.epoch:
		return errSessionEpoch
	case s.usesIDs != (f.request.version >= 13):
		return errSessionTopicIDs
	}
	for i := range f.topics {
		for _, p := range f.topics[i].partitions {
			s.set(&f.topics[i], p)
		}
	}
	for i := range f.forgotten {
		for _, p := range f.forgotten[i].partitions {
			s.remove(&f.forgotten[i], p.index)
		}
	}
	if len(s.partitions) > len(s.byKey) {
		s.partitions = slices.DeleteFunc(s.partitions, func(p *sessionPartition) bool { return p.removed })
	}
	if len(s.partitions) == 0 {
		c.endFetchSession() // the request is answered like a full one
		f.session = 0
		return nil
	}
	if !s.reserve(c.server) {
		c.endFetchSession()
		return errNoSession
	}
	if s.epoch++; s.epoch < 0 {
		s.epoch = 1
	}
	f.continued = s
	return nil
}

// startSession starts a session with the partitions of a full request, which has got this result. It does nothing when there are too many.
func (f *fetchHandler) startSession(result *broker.FetchResult) {
	c := f.request.connection
	if f.partitionCount == 0 {
		return
	}
	if c.server.fetchSessions.Add(1) > int64(c.server.limits.FetchSessions) {
		c.server.fetchSessions.Add(-1)
		return
	}
	s := &fetchSession{
		id: 1 + rand.Int32N(math.MaxInt32), epoch: initialEpoch + 1, usesIDs: f.request.version >= 13,
		topics: make(map[string]*sessionTopic, len(f.topics)), byKey: make(map[sessionKey]*sessionPartition, f.partitionCount),
		partitions: make([]*sessionPartition, 0, f.partitionCount),
	}
	c.fetchSession = s
	c.server.metrics.FetchSessions.Add(1)
	for i := range f.topics {
		t := &f.topics[i]
		for j, requested := range t.partitions {
			p := s.set(t, requested)
			if slot := f.slots[t.first+j]; slot >= 0 {
				p.topic.name = t.name
				p.answered(&result.Partitions[slot])
			}
		}
	}
	if !s.reserve(c.server) {
		c.endFetchSession()
		return
	}
	s.moveServedBack()
	f.session = s.id
}

// endFetchSession ends the connection's session, if it has one.
func (c *connection) endFetchSession() {
	if s := c.fetchSession; s != nil {
		c.fetchSession = nil
		c.server.sessionMemory.Release(s.reserved)
		c.server.fetchSessions.Add(-1)
		c.server.metrics.FetchSessions.Add(-1)
	}
}

// reserve reserves the session's memory. It keeps what it has when partitions are removed, since maps do not shrink.
func (s *fetchSession) reserve(server *Server) bool {
	if more := s.memory - s.reserved; more > 0 {
		if !server.sessionMemory.TryAcquire(more) {
			return false
		}
		s.reserved = s.memory
	}
	return true
}

// topicKey returns the key of a topic in s.topics.
func (s *fetchSession) topicKey(t *fetchedTopic) string {
	if s.usesIDs {
		return string(t.id[:])
	}
	return t.name
}

// set adds a partition, or changes what is fetched of it.
func (s *fetchSession) set(t *fetchedTopic, requested requestedPartition) *sessionPartition {
	name := s.topicKey(t)
	topic := s.topics[name]
	if topic == nil {
		topic = &sessionTopic{name: t.name, id: t.id}
		s.topics[name] = topic
		s.memory += int64(sessionTopicBytes + len(name))
	}
	key := sessionKey{topic, requested.index}
	p := s.byKey[key]
	if p == nil {
		p = &sessionPartition{topic: topic, highWatermark: -1, logStartOffset: -1}
		s.byKey[key], s.partitions = p, append(s.partitions, p)
		s.memory += sessionPartitionBytes
		topic.partitions++
	}
	p.requestedPartition = requested
	return p
}

func (s *fetchSession) remove(t *fetchedTopic, index int32) {
	name := s.topicKey(t)
	topic := s.topics[name]
	key := sessionKey{topic, index}
	p := s.byKey[key]
	if p == nil {
		return
	}
	delete(s.byKey, key)
	p.removed = true
	s.memory -= sessionPartitionBytes
	if topic.partitions--; topic.partitions == 0 {
		delete(s.topics, name)
		s.memory -= int64(sessionTopicBytes + len(name))
	}
}

// moveServedBack moves the partitions that have just returned batches behind the others, as Kafka does. Only the first batch of a
// response may exceed the client's limits, so a partition with such a batch has to reach the front however busy the others are.
func (s *fetchSession) moveServedBack() {
	served := make([]*sessionPartition, 0, 64) // Few enough for the stack.
	waiting := s.partitions[:0]
	for _, p := range s.partitions {
		if p.served {
			served = append(served, p)
		} else {
			waiting = append(waiting, p)
		}
		p.served = false
	}
	s.partitions = append(waiting, served...)
}

// request returns what the broker is asked for: all partitions that exist and that the client may read.
func (s *fetchSession) request(r *request) []broker.FetchPartition {
	view, principal := r.broker().View(), r.connection.client.Principal
	var rules *access.Rules
	if control := r.connection.server.config.Access; control != nil {
		rules = control.Authorizer.Rules()
	}
	changed := s.view != view || s.rules != rules || s.principal != principal
	s.view, s.rules, s.principal = view, rules, principal
	var reads topicAccess
	out := make([]broker.FetchPartition, 0, len(s.partitions))
	for _, p := range s.partitions {
		if changed || p.partition == nil {
			p.partition, p.err = p.find(r, s.usesIDs, &reads)
		}
		if p.err == nil {
			out = append(out, broker.FetchPartition{
				Partition: p.partition, Offset: record.Offset(p.offset), MaxBytes: int(p.maxBytes), LeaderEpoch: p.leaderEpoch,
			})
		}
	}
	return out
}

// find looks the partition up. Once a session has found a topic by its id, Kafka knows its name. When the topic is deleted, the error
// is that of a name; when there is another topic of that name, clients are told to start a new session.
func (p *sessionPartition) find(r *request, usesIDs bool, reads *topicAccess) (*broker.Partition, error) {
	t := p.topic
	if !usesIDs || t.name != "" {
		if err := reads.check(r.connection, "fetch", access.Read, t.name); err != nil {
			return nil, err
		}
	}
	if !usesIDs {
		return r.broker().Partition(t.name, p.index)
	}
	partition, err := r.broker().PartitionByID(t.id, p.index)
	switch {
	case err == nil && t.name == "":
		if err := reads.check(r.connection, "fetch", access.Read, partition.Topic().Name); err != nil {
			return nil, err
		}
		t.name = partition.Topic().Name
	case errors.Is(err, meta.ErrUnknownTopicID) && t.name != "":
		if r.broker().View().TopicByName(t.name) != nil {
			return nil, errOtherTopicID
		}
		return nil, apierr.ErrUnknownTopicOrPartition
	}
	return partition, err
}

// answered notes what a response says of the partition, and reports whether the client does not know that yet.
func (p *sessionPartition) answered(got *broker.FetchedPartition) bool {
	news := got.Err != nil || got.ReadReplica != 0 || len(got.Batches) > 0 || got.HighWatermark != p.highWatermark || got.LogStartOffset != p.logStartOffset
	p.highWatermark, p.logStartOffset, p.served = got.HighWatermark, got.LogStartOffset, len(got.Batches) > 0
	if got.Err != nil {
		p.highWatermark = -1
	}
	return news
}

// selectChanged fills in the handler's topics for the response: those partitions of which there is something new.
func (s *fetchSession) selectChanged(f *fetchHandler, result *broker.FetchResult) {
	f.topics, f.slots, f.errors = nil, nil, nil
	var last *sessionTopic
	slot := 0
	for _, p := range s.partitions {
		answer := -1
		if p.err == nil {
			got := &result.Partitions[slot]
			answer = slot
			slot++
			if !p.answered(got) {
				continue
			}
		} else {
			p.highWatermark = -1
		}
		if p.topic != last {
			last = p.topic
			f.topics = append(f.topics, fetchedTopic{name: last.name, id: last.id, first: len(f.slots)})
		}
		t := &f.topics[len(f.topics)-1]
		t.partitions = append(t.partitions, p.requestedPartition)
		f.slots, f.errors = append(f.slots, answer), append(f.errors, p.err)
	}
	s.moveServedBack()
}
