package offline

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// A Group is a consumer group or a queue that reads a topic.
type Group struct {
	Name      string
	Positions []Position // of a consumer group

	// The other fields describe a queue.
	IsQueue  bool
	Deleted  bool // Only its positions are left.
	Redrives bool // The topic has its dead letters.
	Configs  map[string]string
	Progress map[int32]record.Progress // by partition
}

// A Position is a group's committed offset.
type Position struct {
	Partition int32
	Offset    int64
	Metadata  string
}

// Groups returns the consumer groups and queues of a topic, sorted by name.
func (r *Reader) Groups(name string) (groups []Group, _ error) {
	view := r.broker.View()
	topic := view.TopicByName(name)
	if topic == nil {
		return nil, fmt.Errorf("topic %s: %w", name, ErrUnknownTopic)
	}
	committed := map[string][]Position{}
	r.broker.EachCommittedOffset(func(group string, partition record.Partition, offset record.Offset, metadata string) {
		if t, number := view.Partition(partition); t != nil && t.ID == topic.ID {
			committed[group] = append(committed[group], Position{number, int64(offset), metadata})
		}
	})
	for group, positions := range committed {
		groups = append(groups, Group{Name: group, Positions: positions})
	}
	for g := range view.GroupsWithDeleted() {
		s := cmp.Or(g.Subscription(topic.ID), g.FormerSubscription(topic.ID))
		if s == nil || s.Redrive && g.Options.DeadLetterTopic != name {
			continue
		}
		progress, err := r.queueProgress(g.Name, s, topic)
		if err != nil {
			return nil, fmt.Errorf("queue %q: %w", g.Name, err)
		}
		groups = append(groups, Group{Name: g.Name, IsQueue: true, Deleted: g.Subscription(topic.ID) == nil, Redrives: s.Redrive, Configs: g.Configs, Progress: progress})
	}
	slices.SortFunc(groups, func(a, b Group) int { return cmp.Compare(a.Name, b.Name) })
	return groups, nil
}

func (r *Reader) queueProgress(queue string, s *meta.Subscription, topic *meta.Topic) (map[int32]record.Progress, error) {
	all := map[int32]record.Progress{}
	for number, p := range topic.Partitions {
		scan := func(prefix []byte) (iter.Seq2[[]byte, []byte], func() error) { return r.index.Scan(p.Shard, prefix) }
		progress, err := delivery.StoredProgress(delivery.ID{Partition: p.Partition, Group: queue}, scan, s.Start(int32(number)))
		if err != nil {
			return nil, err
		}
		progress.Redrives = s.Redrive
		all[int32(number)] = progress
	}
	return all, nil
}
