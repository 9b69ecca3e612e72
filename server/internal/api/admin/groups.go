package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// A Group is a consumer group with its lag.
type Group struct {
	Name, Type, ProtocolType, State string
	Members                         []Member
	// DisplayOnly says that the group is that of a service, which never reads its offsets.
	DisplayOnly bool
	// Partitions are all those of the topics in which the group has a committed offset or a member, sorted
	// by topic and number.
	Partitions []GroupPartition
}

// A Member is a member of a group.
type Member struct{ ID, InstanceID, ClientID, Host string }

// A GroupPartition is a group's position in a partition.
type GroupPartition struct {
	Span
	Offset record.Offset // committed; -1 for none
	Member string        // the ID of the member that has the partition, or ""
}

// Lag returns the number of retained offsets that the group has not committed. Without an offset these are all
// of them, so that a consumer that is stuck at its first record is visible.
func (p *GroupPartition) Lag() int64 { return max(0, int64(p.Next-max(p.Offset, p.First))) }

// A Span is the range of a partition's offsets, as this node knows it.
type Span struct {
	Topic       string
	Partition   int32
	First, Next record.Offset
}

func compareSpans(a, b Span) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// span returns a partition and its range. The partition is nil if it was deleted.
func (a *Admin) span(id record.Partition) (*broker.Partition, Span, error) {
	topic, number := a.broker.View().Partition(id)
	if topic == nil {
		return nil, Span{}, nil
	}
	s := Span{Topic: topic.Name, Partition: number}
	p, err := a.broker.PartitionOf(topic, number)
	if err == nil {
		s.First, err = p.LogStart()
	}
	if err == nil {
		s.Next, err = p.HighWatermark()
	}
	if errors.Is(err, apierr.ErrUnknownTopicOrPartition) {
		return nil, Span{}, nil
	}
	return p, s, err
}

// Groups returns all groups, sorted by name. It fails rather than leave out a shard.
func (a *Admin) Groups(ctx context.Context) ([]Group, error) {
	shards, err := a.broker.CoordinatorShards()
	if err != nil {
		return nil, err
	}
	var all []Group
	for _, shard := range shards {
		for from, more := "", true; more; {
			var page []Group
			if page, more, err = a.inspect(ctx, shard, group.Inspect{From: from}); err != nil {
				return nil, err
			}
			if all = append(all, page...); more {
				from = all[len(all)-1].Name + "\x00"
			}
		}
	}
	slices.SortFunc(all, func(a, b Group) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}

// Group returns one group, or an error that wraps group.ErrGroupNotFound.
func (a *Admin) Group(ctx context.Context, name string) (Group, error) {
	shard, err := a.broker.CoordinatorShardOf(name)
	if err != nil {
		return Group{}, err
	}
	found, _, err := a.inspect(ctx, shard, group.Inspect{From: name, Only: true})
	if err != nil {
		return Group{}, err
	}
	if len(found) == 0 {
		return Group{}, fmt.Errorf("group %.100q: %w", name, group.ErrGroupNotFound)
	}
	return found[0], nil
}

// inspect asks a shard's coordinator for a page of groups.
//
//	request:  first name, only that one
//	response: more, list of (name, type, protocol type, state, list of (partition, offset),
//	          list of (member id, instance id, client id, host, list of partitions))
func (a *Admin) inspect(ctx context.Context, shard broker.CoordinatorShard, request group.Inspect) (groups []Group, more bool, err error) {
	var w rpc.Writer
	writeTexts(&w, request.From)
	w.Bool(request.Only)
	r, err := a.askCoordinator(ctx, shard, kinds.CallInspectGroups, w)
	if err != nil {
		return nil, false, err
	}
	more = r.Bool()
	for range r.Count() {
		g, err := a.readGroup(r)
		if err != nil {
			return nil, false, err
		}
		g.DisplayOnly = shard.IsDisplayOnly(g.Name)
		groups = append(groups, g)
	}
	return groups, more && len(groups) > 0, checkMessage(r)
}

func (a *Admin) readGroup(r *rpc.Reader) (Group, error) {
	g := Group{Name: readText(r), Type: readText(r), ProtocolType: readText(r), State: readText(r)}
	positions := map[record.Partition]GroupPartition{}
	for range r.Count() {
		id := record.Partition(r.Int())
		positions[id] = GroupPartition{Offset: record.Offset(r.Int())}
	}
	for range r.Count() {
		m := Member{ID: readText(r), InstanceID: readText(r), ClientID: readText(r), Host: readText(r)}
		for range r.Count() {
			id := record.Partition(r.Int())
			position, committed := positions[id]
			if position.Member = m.ID; !committed {
				position.Offset = -1
			}
			positions[id] = position
		}
		g.Members = append(g.Members, m)
	}
	addOtherPartitions(positions, a.broker.View())
	for id, position := range positions {
		p, span, err := a.span(id)
		if err != nil {
			return g, err
		}
		if position.Span = span; p != nil {
			g.Partitions = append(g.Partitions, position)
		}
	}
	slices.SortFunc(g.Partitions, func(a, b GroupPartition) int { return compareSpans(a.Span, b.Span) })
	return g, nil
}

// addOtherPartitions completes the topics of a group's positions. A consumer that keeps crashing has neither an
// offset in its partition nor, most of the time, a member.
func addOtherPartitions(positions map[record.Partition]GroupPartition, view *meta.View) {
	topics := map[*meta.Topic]bool{}
	for id := range positions {
		if topic, _ := view.Partition(id); topic != nil {
			topics[topic] = true
		}
	}
	for topic := range topics {
		for _, p := range topic.Partitions {
			if _, found := positions[p.Partition]; !found {
				positions[p.Partition] = GroupPartition{Offset: -1}
			}
		}
	}
}

func handleInspect(ctx context.Context, shard broker.CoordinatorShard, r *rpc.Reader, w *rpc.Writer) error {
	request := &group.Inspect{From: readText(r), Only: r.Bool()}
	if err := checkMessage(r); err != nil {
		return err
	}
	response, err := shard.Group(ctx, request)
	if err != nil {
		return err
	}
	page := response.(*group.Inspection)
	w.Bool(page.More)
	w.Int(int64(len(page.Groups)))
	for _, g := range page.Groups {
		writeTexts(w, g.Group, g.Type, g.ProtocolType, g.State.String())
		w.Int(int64(len(g.Offsets)))
		for id, offset := range g.Offsets {
			w.Int(int64(id))
			w.Int(int64(offset))
		}
		w.Int(int64(len(g.Members)))
		for _, m := range g.Members {
			writeTexts(w, m.ID, m.InstanceID, m.ClientID, m.ClientHost)
			w.Int(int64(len(m.Assigned)))
			for _, id := range m.Assigned {
				w.Int(int64(id))
			}
		}
	}
	return nil
}
