package offline

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/delivery"
	"github.com/stela-db/stela/server/meta"
)

// A Group is a consumer group or a queue that reads a topic.
type Group struct {
	Name      string
	IsQueue   bool
	Configs   map[string]string // of a queue
	Positions []Position
}

// A Position is a group's committed offset, or the first offset that a queue has not settled.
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
	for g := range view.Groups() {
		if !g.Consumes(topic.ID) {
			continue
		}
		positions, err := r.queuePositions(g, topic)
		if err != nil {
			return nil, fmt.Errorf("queue %q: %w", g.Name, err)
		}
		groups = append(groups, Group{Name: g.Name, IsQueue: true, Configs: g.Configs, Positions: positions})
	}
	slices.SortFunc(groups, func(a, b Group) int { return cmp.Compare(a.Name, b.Name) })
	return groups, nil
}

func (r *Reader) queuePositions(queue *meta.Group, topic *meta.Topic) (positions []Position, _ error) {
	for number, p := range topic.Partitions {
		scan := func(prefix []byte) (iter.Seq2[[]byte, []byte], func() error) { return r.index.Scan(p.Shard, prefix) }
		first, err := delivery.FirstUnsettled(delivery.ID{Partition: p.Partition, Group: queue.Name}, queue.Subscription(topic.ID).Start(int32(number)), scan)
		if err != nil {
			return nil, err
		}
		positions = append(positions, Position{Partition: int32(number), Offset: int64(first)})
	}
	return positions, nil
}
