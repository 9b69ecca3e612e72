package command

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// A Progress says how far a group has read a partition. Offsets and the epoch are -1 if they are unknown.
type Progress struct {
	Topic                 string
	Partition             int32
	Start, Committed, End int64
	Epoch                 int32   // of the committed offset
	Member                *Member // nil if the partition is not assigned
	Err                   error   // why Start or End is unknown
}

// Progress describes, in order, all partitions of the topics that the group reads or has read.
func (g *Group) Progress(ctx context.Context, adm *kadm.Client) ([]Progress, error) {
	committed, err := CommittedOffsets(ctx, adm, g.Name)
	if err != nil {
		return nil, err
	}
	partitions, owners := committed.TopicsSet(), map[string]map[int32]*Member{}
	for i := range g.Members {
		partitions.Merge(g.Members[i].Assigned)
		g.Members[i].Assigned.Each(func(topic string, partition int32) {
			if owners[topic] == nil {
				owners[topic] = map[int32]*Member{}
			}
			owners[topic][partition] = &g.Members[i]
		})
	}
	topics := partitions.Topics()
	if len(g.subscribed) > 0 { // A member may wait for a topic that does not exist, or that the user may not see.
		existing, _ := adm.ListTopicsWithInternal(ctx)
		topics = append(topics, slices.DeleteFunc(slices.Clone(g.subscribed), func(topic string) bool { return !existing.Has(topic) })...)
	}
	if topics = slices.Compact(slices.Sorted(slices.Values(topics))); len(topics) == 0 {
		return nil, nil
	}
	starts, err := ListOffsets(ctx, adm.ListStartOffsets, topics...)
	ends, endsErr := ListOffsets(ctx, adm.ListEndOffsets, topics...)
	if err = cmp.Or(err, endsErr); err != nil && len(ends) == 0 {
		return nil, fmt.Errorf("list offsets: %w", err)
	}
	missing := cmp.Or(err, error(kerr.UnknownTopicOrPartition))
	lookup := func(listed kadm.ListedOffsets, p *Progress) int64 {
		at, ok := listed.Lookup(p.Topic, p.Partition)
		if ok && at.Err == nil {
			return at.Offset
		}
		p.Err = cmp.Or(at.Err, missing)
		return -1
	}
	ends.Each(func(end kadm.ListedOffset) {
		if end.Partition >= 0 { // -1 stands for a topic that does not exist.
			partitions.Add(end.Topic, end.Partition)
		}
	})
	var all []Progress
	for _, topic := range partitions.Sorted() {
		for _, number := range topic.Partitions {
			p := &Progress{Topic: topic.Topic, Partition: number, Committed: -1, Epoch: -1, Member: owners[topic.Topic][number]}
			if offset, ok := committed.Lookup(p.Topic, number); ok {
				p.Committed, p.Epoch = offset.At, offset.LeaderEpoch
			}
			p.Start = lookup(starts, p)
			p.End = lookup(ends, p)
			all = append(all, *p)
		}
	}
	return all, nil
}
