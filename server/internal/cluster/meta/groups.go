package meta

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
	"github.com/stela-db/stela/server/internal/security/access"
)

const (
	maxGroups          = 10_000 // that have configs or are queues
	maxDeletedQueues   = 1000   // that keep their positions
	maxGroupNameBytes  = 255
	maxQueuePartitions = 1_000_000 // of all queues together
)

// A Group is what the metadata holds of a group: its configs and, if it is a queue, where it starts
// in each partition. It is immutable.
type Group struct {
	Name          string
	Configs       map[string]string
	Options       GroupOptions
	IsQueue       bool
	Subscriptions []Subscription // sorted by topic; they may include deleted topics

	former []Subscription // of a deleted queue, in the order of deletion; Subscriptions has none of their topics
}

// A Subscription is a topic of a queue.
type Subscription struct {
	Topic record.TopicID
	// Redrive marks the queue's position in its own dead-letter topic, which no worker consumes.
	Redrive bool
	// Guest says that the user who added the topic lacked AlterConfigs on it, so the queue does not restrict the topic.
	Guest bool

	epoch  uint64  // of the partitions after starts
	starts []Start // by partition

	deleted uint64 // the version of the metadata that deleted its queue; 0 unless it is in Group.former
}

// The roles of a subscription, as they are stored.
const (
	roleConsumer = 0
	roleRedrive  = 1
	roleGuest    = 2

	roleFormer = 0x80 // is added to the others, from KeptPositions on
)

func (s *Subscription) role() byte {
	switch {
	case s.Redrive:
		return roleRedrive
	case s.Guest:
		return roleGuest
	}
	return roleConsumer
}

// A Start is where a queue begins in a partition. A partition's delivery state holds for one epoch,
// so one record of the metadata creates, resets or deletes the state in all shards at once.
type Start struct {
	Epoch  uint64 // the version of the metadata that set it; never 0
	Offset record.Offset
}

// Start returns the start of a partition. One that was added to the topic later starts at offset 0,
// so that the queue misses none of its records.
func (s *Subscription) Start(partition int32) Start {
	if int(partition) < len(s.starts) {
		return s.starts[partition]
	}
	return Start{Epoch: s.epoch}
}

func (g *Group) find(topic record.TopicID) (int, bool) {
	return slices.BinarySearchFunc(g.Subscriptions, topic, func(s Subscription, id record.TopicID) int { return bytes.Compare(s.Topic[:], id[:]) })
}

// Subscription returns the queue's subscription to a topic, or nil.
func (g *Group) Subscription(topic record.TopicID) *Subscription {
	if i, found := g.find(topic); found {
		return &g.Subscriptions[i]
	}
	return nil
}

// Consumes reports whether the queue delivers the records of a topic.
func (g *Group) Consumes(topic record.TopicID) bool {
	s := g.Subscription(topic)
	return s != nil && !s.Redrive
}

// Restricts reports whether a topic protects the queue's delays and its order per key, by rejecting the
// writes and the new partitions that would break them.
func (g *Group) Restricts(topic record.TopicID) bool {
	s := g.Subscription(topic)
	return s != nil && s.role() == roleConsumer
}

// Group returns a group. One that the metadata does not know has no name, and the default options.
func (v *View) Group(name string) *Group {
	if g, found := v.groups.get(name); found {
		return g
	}
	return v.defaultGroup
}

// Groups yields the groups that have configs or are queues, sorted by name.
func (v *View) Groups() iter.Seq[*Group] { return v.listGroups(false) }

// GroupsWithDeleted is Groups with the deleted queues that have kept their positions.
func (v *View) GroupsWithDeleted() iter.Seq[*Group] { return v.listGroups(true) }

func (v *View) listGroups(withDeleted bool) iter.Seq[*Group] {
	return func(yield func(*Group) bool) {
		for _, g := range v.groups.all() {
			if (withDeleted || !g.isRemnant()) && !yield(g) {
				return
			}
		}
	}
}

// TopicsOf returns the topics whose records a queue delivers, sorted by name.
func (v *View) TopicsOf(g *Group) []*Topic {
	var topics []*Topic
	for i := range g.Subscriptions {
		if t := v.TopicByID(g.Subscriptions[i].Topic); t != nil && !g.Subscriptions[i].Redrive {
			topics = append(topics, t)
		}
	}
	slices.SortFunc(topics, func(a, b *Topic) int { return strings.Compare(a.Name, b.Name) })
	return topics
}

// AlterQueue makes a group a queue and changes its topics, or deletes it. The response is nil.
type AlterQueue struct {
	Name   string
	Start  []QueueStart
	Remove []record.TopicID
	// Delete removes all topics, after which the group is no queue but keeps its positions. Kafka keeps its configs.
	Delete, DeleteConfigs bool
}

// A QueueStart subscribes a queue to a topic. It does not change an existing subscription, except for
// the partitions in Reset and with Adopt.
type QueueStart struct {
	Topic   record.TopicID
	Redrive bool
	Guest   bool            // of a new subscription
	Adopt   bool            // an existing subscription ceases to be a guest's
	Resume  bool            // a new subscription continues that of a deleted queue, if there is one
	Offsets []record.Offset // of a new subscription, by partition
	Reset   map[int32]record.Offset
}

func (*AlterQueue) isRequest() {}

// CheckGroupName returns an error if a group of this name can have no configs and be no queue.
func CheckGroupName(name string) error {
	if name == "" || len(name) > maxGroupNameBytes || !utf8.ValidString(name) {
		return fmt.Errorf("the name of the group must be 1 to %d bytes of UTF-8: %w", maxGroupNameBytes, ErrInvalidRequest)
	}
	return nil
}

func (m *StateMachine) alterQueue(r *AlterQueue) ([][]byte, Response, error) {
	if err := CheckGroupName(r.Name); err != nil {
		return nil, nil, err
	}
	g := *m.view.Group(r.Name)
	g.Name, g.IsQueue = r.Name, !r.Delete
	if r.DeleteConfigs {
		g.Configs, g.Options.Sponsor = nil, access.Client{}
	}
	isGone := func(s Subscription) bool {
		return m.view.TopicByID(s.Topic) == nil || slices.Contains(r.Remove, s.Topic)
	}
	g.Subscriptions, g.former = slices.DeleteFunc(slices.Clone(g.Subscriptions), isGone), slices.DeleteFunc(slices.Clone(g.former), isGone)
	var forgotten [][]byte
	if r.Delete {
		m.view.keepPositions(&g)
		g.Subscriptions, forgotten = nil, m.view.forgetOldest(&g)
	}
	for i := range r.Start {
		if err := m.view.subscribe(&g, &r.Start[i]); err != nil {
			return nil, nil, err
		}
	}
	entry, err := m.groupRecord(&g)
	if entry == nil {
		return nil, nil, err
	}
	return append(forgotten, entry), nil, nil
}

func (v *View) subscribe(g *Group, start *QueueStart) error {
	t, epoch := v.TopicByID(start.Topic), v.version+1
	if t == nil {
		return ErrUnknownTopicID
	}
	i, found := g.find(t.ID)
	if !found {
		var added Subscription
		if added, found = g.takeFormer(start); !found {
			added = Subscription{Topic: t.ID, Redrive: start.Redrive, epoch: epoch}
		}
		added.Guest = start.Guest
		g.Subscriptions = slices.Insert(g.Subscriptions, i, added)
	}
	s := &g.Subscriptions[i]
	s.Guest = s.Guest && !start.Adopt
	if s.Redrive != start.Redrive || !start.Redrive && t.Name == g.Options.DeadLetterTopic {
		return fmt.Errorf("topic %s holds the dead letters of this queue; consume it with another one: %w", t.Name, ErrInvalidRequest)
	}
	if found && len(start.Reset) == 0 {
		return nil
	}
	starts := make([]Start, len(t.Partitions))
	for p := range starts {
		starts[p] = s.Start(int32(p))
		if offset, reset := start.Reset[int32(p)]; reset {
			starts[p] = Start{epoch, max(offset, 0)}
		} else if !found && p < len(start.Offsets) {
			starts[p].Offset = max(start.Offsets[p], 0)
		}
	}
	s.starts = starts
	return nil
}

// groupRecord returns the record that replaces a group, or nil if nothing changes.
func (m *StateMachine) groupRecord(g *Group) ([]byte, error) {
	old, value := m.view.Group(g.Name), appendGroup(nil, g)
	if bytes.Equal(value, appendGroup(nil, old)) {
		return nil, nil
	}
	if old.isRemnant() && !g.isRemnant() && m.view.groups.count >= maxGroups && len(slices.Collect(m.view.Groups())) >= maxGroups {
		return nil, fmt.Errorf("%d groups are queues or have configs; delete some: %w", maxGroups, ErrPolicyViolation)
	}
	if growth := g.partitionCount() - old.partitionCount(); growth > 0 && m.view.queuePartitions+growth > maxQueuePartitions {
		return nil, fmt.Errorf("all queues together may have %d partitions; delete some: %w", maxQueuePartitions, ErrPolicyViolation)
	}
	return append(rows.AppendString([]byte{recordGroup}, g.Name), value...), nil
}

func (g *Group) partitionCount() int { return countPartitions(g.Subscriptions) }

func countPartitions(subscriptions []Subscription) (count int) {
	for i := range subscriptions {
		count += len(subscriptions[i].starts)
	}
	return count
}

// appendGroup appends the configs and whether the group is a queue, then for each subscription its
// topic, its role, the version of its deletion if it is a former one, its epoch and the epoch and offset
// of each start. The principal and host of the sponsor follow if there is one.
func appendGroup(dst []byte, g *Group) []byte {
	dst = rows.AppendBool(appendConfigs(dst, g.Configs), g.IsQueue)
	dst = binary.AppendUvarint(dst, uint64(len(g.Subscriptions)+len(g.former)))
	for _, s := range g.Positions() {
		if dst = append(dst, s.Topic[:]...); s.deleted == 0 {
			dst = append(dst, s.role())
		} else {
			dst = binary.AppendUvarint(append(dst, s.role()|roleFormer), s.deleted)
		}
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, s.epoch), uint64(len(s.starts)))
		for _, start := range s.starts {
			dst = binary.AppendUvarint(binary.AppendUvarint(dst, start.Epoch), uint64(start.Offset))
		}
	}
	if sponsor := g.Options.Sponsor; sponsor.Principal != "" {
		dst = rows.AppendString(rows.AppendString(dst, string(sponsor.Principal)), sponsor.Host)
	}
	return dst
}

func (d *decoder) group(name string) *Group {
	g := &Group{Name: name, Configs: d.configs(), IsQueue: d.Byte() != 0}
	for range d.Count(len(record.TopicID{})) {
		topic, role := d.array(), d.Byte()
		s, list := Subscription{Topic: topic}, &g.Subscriptions
		if role&roleFormer != 0 {
			role, s.deleted, list = role-roleFormer, max(d.Uint(), 1), &g.former
		}
		s.Redrive, s.Guest, s.epoch = role == roleRedrive, role == roleGuest, d.Uint()
		s.starts = make([]Start, d.Count(2))
		for i := range s.starts {
			s.starts[i] = Start{d.Uint(), record.Offset(d.Number(math.MaxInt64))}
		}
		*list = append(*list, s)
	}
	if d.Err() == nil && len(d.Remaining()) > 0 {
		g.Options.Sponsor = access.Client{Principal: access.Principal(d.String()), Host: d.String()}
	}
	return g
}

func groupKey(name string) []byte { return append([]byte{rowGroup}, name...) }

func (v *View) replayGroup(d *decoder, changed func(key, value []byte)) error {
	g := d.group(d.String())
	if err := d.Finish(); err != nil {
		return err
	}
	if v.setGroup(g); v.Group(g.Name) != g {
		changed(groupKey(g.Name), nil)
		return nil
	}
	changed(groupKey(g.Name), appendGroup(nil, g))
	return nil
}

// setGroup replaces a group, or removes it if it has nothing left.
func (v *View) setGroup(g *Group) {
	old, sponsor := v.Group(g.Name), g.Options.Sponsor
	g.Options = v.groupOptions(g.Configs)
	g.Options.Sponsor = sponsor
	v.queuePartitions += g.partitionCount() - old.partitionCount()
	if v.groups = v.groups.put(g.Name, g); g.isRemnant() && len(g.former) == 0 {
		v.groups = v.groups.remove(g.Name)
	}
	v.letterQueues = v.letterQueues.remove(letterKey(old.Options.DeadLetterTopic, g.Name))
	if topic := g.Options.DeadLetterTopic; topic != "" {
		v.letterQueues = v.letterQueues.put(letterKey(topic, g.Name), struct{}{})
	}
	for _, s := range slices.Concat(old.Subscriptions, g.Subscriptions) {
		v.indexTraits(g, s.Topic)
	}
}
