package queue

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

const (
	maxNameBytes   = 255
	maxMemberBytes = 64 << 20 // of all members in a shard
)

// A Member is a Kafka client that consumes a queue.
type Member struct {
	ID, Rack, ClientID, Host string
	Epoch                    int32    // 0 joins, and -1 leaves
	Topics                   []string // nil in a heartbeat that leaves them unchanged
}

type member struct {
	Member

	assigned []*meta.Topic
	previous int32 // the epoch before
	expires  time.Time
}

func (m *Member) bytes() int {
	n := 256 + len(m.ID) + len(m.Rack) + len(m.ClientID) + len(m.Host)
	for _, topic := range m.Topics {
		n += 32 + len(topic)
	}
	return n
}

// A memberTable has the members of the queues that one shard coordinates.
type memberTable struct {
	mu     sync.Mutex // guards all
	queues map[string]map[string]*member
	bytes  int
	pruned time.Time
}

// lock also removes the members whose sessions have ended, so they need no timers.
func (t *memberTable) lock() {
	t.mu.Lock()
	if now := time.Now(); now.Sub(t.pruned) >= 100*time.Millisecond {
		t.pruned = now
		for name, members := range t.queues {
			for id, m := range members {
				if now.After(m.expires) {
					t.remove(name, id)
				}
			}
		}
	}
}

func (t *memberTable) remove(name, id string) {
	if m := t.queues[name][id]; m != nil {
		t.bytes -= m.bytes()
		if delete(t.queues[name], id); len(t.queues[name]) == 0 {
			delete(t.queues, name)
		}
	}
}

// update applies a heartbeat, and returns the member with its topics.
func (t *memberTable) update(name string, beat *Member, session time.Duration, most int) (*member, []string, error) {
	t.lock()
	defer t.mu.Unlock()
	next, old := &member{Member: *beat, expires: time.Now().Add(session)}, t.queues[name][beat.ID]
	switch {
	case beat.Epoch < 0:
		t.remove(name, beat.ID)
		return nil, nil, nil
	case old == nil && beat.Topics == nil: // It knows an earlier coordinator, and has to name its topics again.
		return nil, nil, group.ErrUnknownMember
	case old == nil && len(t.queues[name]) >= most:
		return nil, nil, fmt.Errorf("%s is %d: %w", meta.KeyMaxShareGroupMembers, most, group.ErrGroupMaxSize)
	case old == nil || beat.Epoch == 0:
	case beat.Epoch != old.Epoch && beat.Epoch != old.previous:
		return nil, nil, group.ErrFencedEpoch
	default:
		next.Epoch, next.previous, next.assigned, next.Rack = old.Epoch, old.previous, old.assigned, old.Rack
		if beat.Topics == nil {
			next.Topics = old.Topics
		}
	}
	if t.remove(name, beat.ID); t.bytes+next.bytes() > maxMemberBytes {
		return nil, nil, group.ErrTooManyGroups
	}
	if t.queues == nil {
		t.queues = map[string]map[string]*member{}
	}
	if t.queues[name] == nil {
		t.queues[name] = map[string]*member{}
	}
	t.queues[name][beat.ID], t.bytes = next, t.bytes+next.bytes()
	return next, next.Topics, nil
}

// An Assignment answers a heartbeat.
type Assignment struct {
	Epoch    int32
	Interval time.Duration // until the next heartbeat
	// Topics are assigned with all their partitions. Nil means that nothing has changed.
	Topics []*meta.Topic
}

// Heartbeat keeps a member in a queue that this node coordinates. It creates the queue and subscribes
// it to the member's topics, so the start in each partition is committed before a member gets it.
func (s *Service) Heartbeat(ctx context.Context, by Caller, name string, beat *Member) (Assignment, error) {
	switch {
	case beat.ID == "" || beat.Epoch < -1 || beat.Epoch == 0 && len(beat.Topics) == 0:
		return Assignment{}, fmt.Errorf("a member needs an id, and topics when it joins: %w", apierr.ErrInvalidRequest)
	case len(beat.ID) > maxNameBytes || len(beat.Rack) > maxNameBytes:
		return Assignment{}, group.ErrNameTooLong
	}
	l, err := s.coordinate(ctx, name)
	if err != nil {
		return Assignment{}, err
	}
	view := s.broker.View()
	options := &view.Group(name).Options
	most, _ := strconv.Atoi(strings.TrimSpace(view.BrokerValue(meta.KeyMaxShareGroupMembers))) // It was checked at the start.
	m, names, err := l.members.update(name, beat, options.ShareSession, most)
	if m == nil {
		return Assignment{Epoch: beat.Epoch}, err
	}
	topics := []*meta.Topic{}
	for _, topicName := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if topic := view.TopicByName(topicName); topic != nil {
			topics = append(topics, topic)
		}
	}
	err = s.subscribe(ctx, by, name, topics, options.Reset, false) // In Kafka, a group that was deleted starts anew.
	l.members.lock()
	defer l.members.mu.Unlock()
	if err != nil {
		if beat.Epoch == 0 || !s.broker.View().Group(name).IsQueue {
			l.members.remove(name, beat.ID)
		}
		return Assignment{}, coordinatorError(err)
	}
	if m.assigned == nil || !slices.EqualFunc(topics, m.assigned, func(a, b *meta.Topic) bool { return a.ID == b.ID && len(a.Partitions) == len(b.Partitions) }) {
		m.assigned, m.previous, m.Epoch = topics, m.Epoch, m.Epoch%math.MaxInt32+1
	}
	if beat.Topics == nil && beat.Epoch == m.Epoch {
		topics = nil
	}
	return Assignment{Epoch: m.Epoch, Interval: options.ShareHeartbeat, Topics: topics}, nil
}

// coordinatorError makes a member retry after its topic was deleted under it.
func coordinatorError(err error) error {
	if errors.Is(err, meta.ErrUnknownTopicID) || errors.Is(err, apierr.ErrUnknownTopicOrPartition) {
		return apierr.ErrCoordinatorLoading
	}
	return err
}

// coordinate returns the leadership of a queue's coordinator, if that is this node.
func (s *Service) coordinate(ctx context.Context, name string) (*leadership, error) {
	shard, err := s.broker.CoordinatorShardOf(name)
	if err != nil {
		return nil, err
	}
	return s.lead(ctx, shard)
}

// Coordinated returns those of the groups that are queues which this node coordinates, with the number of members of each.
func (s *Service) Coordinated(groups iter.Seq[*meta.Group]) map[string]int {
	counts := map[string]int{}
	for g := range groups {
		shard, err := s.broker.CoordinatorShardOf(g.Name)
		if !g.IsQueue || err != nil {
			continue
		}
		if l, err := s.current(shard); err == nil {
			l.members.lock()
			counts[g.Name] = len(l.members.queues[g.Name])
			l.members.mu.Unlock()
		}
	}
	return counts
}

// Members returns the members of a queue, sorted by id. The error is ErrConsumerGroup if one has the name.
//
//	request:  name
//	response: whether a consumer group has it, list of (id, rack, client id, host, epoch, list of topics)
func (s *Service) Members(ctx context.Context, name string) (members []Member, err error) {
	shard, err := s.broker.CoordinatorShardOf(name)
	if err != nil {
		return nil, err
	}
	var w rpc.Writer
	writeText(&w, name)
	r, err := s.call(ctx, shard, kinds.CallQueueMembers, w)
	if err != nil {
		return nil, err
	}
	if r.Bool() {
		return nil, fmt.Errorf("group %q: %w", name, ErrConsumerGroup)
	}
	for range r.Count() {
		members = append(members, Member{ID: readText(r), Rack: readText(r), ClientID: readText(r), Host: readText(r), Epoch: int32(r.Int()), Topics: r.Strings()})
	}
	return members, checkMessage(r)
}

func (s *Service) handleMembers(ctx context.Context, l *leadership, r *rpc.Reader, w *rpc.Writer) error {
	name, taken := readText(r), false
	if !s.broker.View().Group(name).IsQueue {
		response, err := l.shard.Group(ctx, &group.Describe{Group: name})
		if err != nil {
			return fmt.Errorf("%s: %w", err.Error(), apierr.ErrLeaderNotAvailable)
		}
		taken = response.(*group.DescribeResult).State != group.StateDead
	}
	w.Bool(taken)
	l.members.lock()
	defer l.members.mu.Unlock()
	members := l.members.queues[name]
	w.Int(int64(len(members)))
	for _, id := range slices.Sorted(maps.Keys(members)) {
		m := members[id]
		for _, text := range []string{m.ID, m.Rack, m.ClientID, m.Host} {
			writeText(w, text)
		}
		w.Int(int64(m.Epoch))
		w.Strings(m.Topics)
	}
	return checkMessage(r)
}
