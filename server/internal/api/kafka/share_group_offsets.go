package kafka

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/queue"
)

// DescribeShareGroupOffsets (key 90), versions 0 to 1.
//
// Behaviour: returns the first offset that a share group has not settled in each partition, or -1
// where the group has no state. A null list of topics means all of the group's. With the tagged field
// record.ProgressTag in such a group, each partition has its record.Progress in that field.
//
// Versions: 1 adds the lag, which counts the unsettled offsets.

func describeShareOffsets(r *request, in *kmsg.DescribeShareGroupOffsetsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
	first := firstTime[string]()
	for _, asked := range in.Groups {
		if !first(asked.GroupID) {
			continue
		}
		view := r.broker().View()
		known := view.Group(asked.GroupID)
		g := kmsg.NewDescribeShareGroupOffsetsResponseGroup()
		if _, tagged := taggedField(&asked.UnknownTags, record.ProgressTag); tagged && asked.Topics == nil {
			progress, err := r.queues().Progress(r.ctx, known)
			g.GroupID, g.ErrorCode, g.ErrorMessage = asked.GroupID, r.groupCode(err), errorMessage(err)
			if !addProgress(r, &g, progress) {
				return nil
			}
			out.Groups = append(out.Groups, g)
			continue
		}
		descriptions, err := r.queues().Describe(r.ctx, known)
		if g.GroupID, g.ErrorCode, g.ErrorMessage = asked.GroupID, r.groupCode(err), errorMessage(err); err != nil {
			out.Groups = append(out.Groups, g)
			continue
		}
		if asked.Topics == nil {
			for _, t := range view.TopicsOf(known) {
				asked.Topics = append(asked.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: t.Name, Partitions: allPartitions(t)})
			}
		}
		statuses := map[topicPartition]*queue.PartitionStatus{}
		for _, p := range descriptions[0].Partitions {
			statuses[topicPartition{p.Partition.Topic().Name, p.Partition.Number()}] = p
		}
		for i := range asked.Topics {
			if !r.reserveResponse(structBytes * len(asked.Topics[i].Partitions)) {
				return nil
			}
			g.Topics = append(g.Topics, describedShareOffsets(r, &asked.Topics[i], statuses))
		}
		out.Groups = append(out.Groups, g)
	}
	return out
}

func describedShareOffsets(r *request, asked *kmsg.DescribeShareGroupOffsetsRequestGroupTopic, statuses map[topicPartition]*queue.PartitionStatus) kmsg.DescribeShareGroupOffsetsResponseGroupTopic {
	topic := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopic()
	topic.Topic, topic.TopicID = asked.Topic, r.topicID(asked.Topic)
	for _, index := range asked.Partitions {
		p := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopicPartition()
		p.Partition, p.StartOffset, p.LeaderEpoch, p.Lag = index, -1, -1, -1
		if status := statuses[topicPartition{asked.Topic, index}]; status != nil {
			p.StartOffset, p.Lag = int64(status.Oldest), status.Backlog
			_, p.LeaderEpoch = r.broker().Leader(status.Partition.ID())
		}
		topic.Partitions = append(topic.Partitions, p)
	}
	return topic
}

// addProgress reports false if the response has no room.
func addProgress(r *request, g *kmsg.DescribeShareGroupOffsetsResponseGroup, all map[string][]record.Progress) bool {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		topic := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: name, TopicID: r.topicID(name)}
		for number, progress := range all[name] {
			p, encoded := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopicPartition(), progress.Append(nil)
			if !r.reserveResponse(structBytes + len(encoded)) {
				return false
			}
			p.Partition, p.StartOffset, p.LeaderEpoch, p.Lag = int32(number), int64(progress.First()), -1, -1
			p.UnknownTags.Set(record.ProgressTag, encoded)
			topic.Partitions = append(topic.Partitions, p)
		}
		g.Topics = append(g.Topics, topic)
	}
	return true
}

// topicID returns the id of a topic, which is zero if there is none.
func (r *request) topicID(name string) record.TopicID {
	if t := r.broker().View().TopicByName(name); t != nil {
		return t.ID
	}
	return record.TopicID{}
}

// AlterShareGroupOffsets (key 91), version 0.
//
// Behaviour: makes a share group without members start again at the given offsets, in all named
// partitions at once. It creates the group if necessary. A partition's tagged field record.ProgressTag
// takes the place of its offset.

func alterShareOffsets(r *request, in *kmsg.AlterShareGroupOffsetsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.AlterShareGroupOffsetsResponse)
	view, offsets := r.broker().View(), map[*meta.Topic]map[int32]record.Progress{}
	for _, asked := range in.Topics {
		topic, t := kmsg.NewAlterShareGroupOffsetsResponseTopic(), view.TopicByName(asked.Topic)
		topic.Topic, topic.TopicID = asked.Topic, r.topicID(asked.Topic)
		for _, change := range asked.Partitions {
			var err error
			progress := record.Progress{Cursor: record.Offset(change.StartOffset)}
			if value, tagged := taggedField(&change.UnknownTags, record.ProgressTag); tagged {
				progress, err = record.ParseProgress(value)
			}
			if err != nil {
				err = apierr.ErrInvalidRequest
			} else if _, exists := partitionNumber(t, change.Partition); !exists {
				err = apierr.ErrUnknownTopicOrPartition
			} else if change.StartOffset < 0 {
				err = apierr.ErrOffsetOutOfRange
			} else if offsets[t] == nil {
				offsets[t] = map[int32]record.Progress{change.Partition: progress}
			} else {
				offsets[t][change.Partition] = progress
			}
			p := kmsg.NewAlterShareGroupOffsetsResponseTopicPartition()
			p.Partition, p.ErrorCode, p.ErrorMessage = change.Partition, r.code(err), errorMessage(err)
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	if len(offsets) == 0 {
		return out
	}
	reset := func() error { return r.queues().SetProgress(r.ctx, r.caller(), in.GroupID, offsets) }
	var err error
	if slices.ContainsFunc(slices.Collect(maps.Keys(offsets)), func(t *meta.Topic) bool { return !t.Options.Closed }) {
		err = r.changeQueue(in.GroupID, reset)
	} else { // A link follows the workers in the source every second, which discards nothing.
		err = reset()
	}
	if err != nil {
		out.ErrorCode, out.ErrorMessage, out.Topics = r.groupCode(err), errorMessage(err), nil
	}
	return out
}

// DeleteShareGroupOffsets (key 92), version 0.
//
// Behaviour: removes topics from a share group without members, with all state of their deliveries.

func deleteShareOffsets(r *request, in *kmsg.DeleteShareGroupOffsetsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DeleteShareGroupOffsetsResponse)
	known := r.broker().View().Group(in.GroupID)
	var ids []record.TopicID
	for _, asked := range in.Topics {
		topic := kmsg.NewDeleteShareGroupOffsetsResponseTopic()
		topic.Topic, topic.TopicID = asked.Topic, r.topicID(asked.Topic)
		if known.Subscription(topic.TopicID) == nil {
			topic.ErrorCode, topic.ErrorMessage = r.code(apierr.ErrUnknownTopicOrPartition), new("the group has no state in this topic")
		} else {
			ids = append(ids, topic.TopicID)
		}
		out.Topics = append(out.Topics, topic)
	}
	if err := r.changeQueue(in.GroupID, func() error { return r.queues().Unsubscribe(r.ctx, in.GroupID, ids) }); err != nil {
		out.ErrorCode, out.ErrorMessage, out.Topics = r.groupCode(err), errorMessage(err), nil
	}
	return out
}

// changeQueue counts the unsettled records that a change discards, for which no response has a field.
func (r *request) changeQueue(name string, change func() error) error {
	backlog := r.queues().BacklogOfQueue(r.ctx, name)
	err := change()
	if err == nil {
		backlog.Discarded()
	}
	return err
}
