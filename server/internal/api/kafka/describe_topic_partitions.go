package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// DescribeTopicPartitions (key 75), version 0.
//
// Behaviour: like Metadata, but page by page: topics are sorted by name, and the cursor says where the next request continues.
// An empty list of topics means all. No topic is created but internal ones. A partition without a leader has leader -1 and no
// error. Only replicas in sync can become leaders, so the lists of other eligible ones (KIP-966) are empty.

// maxDescribedPartitions is the most that a response holds, whatever the client asks for: Kafka's default.
const maxDescribedPartitions = 2000

func describeTopicPartitions(r *request, in *kmsg.DescribeTopicPartitionsRequest) kmsg.Response {
	_ = r.awaitMetadata() // Without it, each missing topic has an error that clients retry.
	out := in.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	out.Topics = []kmsg.DescribeTopicPartitionsResponseTopic{}
	names, valid := r.topicsFromCursor(in)
	if !valid {
		for _, name := range names {
			out.Topics = append(out.Topics, r.undescribedTopic(name, errCursor))
		}
		return out
	}
	replicas := r.broker().Replicas(r.ctx)
	m := metadataResponse{request: r, brokers: r.connection.reachableEndpoints(replicas), replicas: replicas}
	left := int(max(min(in.ResponsePartitionLimit, maxDescribedPartitions), 1))
	for _, name := range names {
		if left == 0 {
			out.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name}
			break
		}
		topic, err := r.findTopic(name, false)
		if err != nil {
			if len(in.Topics) > 0 { // else it was deleted just now
				out.Topics = append(out.Topics, r.undescribedTopic(name, err))
			}
			continue
		}
		first := 0
		if in.Cursor != nil && in.Cursor.Topic == name {
			first = min(int(in.Cursor.Partition), len(topic.Partitions))
		}
		end := min(first+left, len(topic.Partitions))
		if !m.reserve(topic.Name, end-first) {
			return nil
		}
		out.Topics = append(out.Topics, m.describeTopic(topic, first, end))
		if end < len(topic.Partitions) {
			out.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: int32(end)}
			break
		}
		left -= end - first
	}
	return out
}

// topicsFromCursor returns the names that are asked for, sorted, from that of the cursor on. With an invalid cursor it returns
// all of them and false.
func (r *request) topicsFromCursor(in *kmsg.DescribeTopicPartitionsRequest) (names []string, valid bool) {
	for i := range in.Topics {
		names = append(names, in.Topics[i].Topic)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(in.Topics) == 0 {
		for topic := range r.allTopics() {
			names = append(names, topic.Name)
		}
	}
	if in.Cursor == nil {
		return names, true
	}
	start, found := slices.BinarySearch(names, in.Cursor.Topic)
	if in.Cursor.Partition < 0 || !found && len(in.Topics) > 0 {
		return names, false
	}
	return names[start:], true
}

func (r *request) undescribedTopic(name string, err error) kmsg.DescribeTopicPartitionsResponseTopic {
	t := kmsg.NewDescribeTopicPartitionsResponseTopic()
	t.ErrorCode, t.Topic, t.IsInternal = r.code(err), new(name), meta.IsInternal(name)
	t.Partitions = []kmsg.DescribeTopicPartitionsResponseTopicPartition{}
	return t
}

// describeTopic returns a topic with its partitions from first up to end.
func (m *metadataResponse) describeTopic(topic *meta.Topic, first, end int) kmsg.DescribeTopicPartitionsResponseTopic {
	t := kmsg.NewDescribeTopicPartitionsResponseTopic()
	t.Topic, t.TopicID, t.IsInternal, t.AuthorizedOperations = new(topic.Name), topic.ID, meta.IsInternal(topic.Name), topicOperations
	t.Partitions = make([]kmsg.DescribeTopicPartitionsResponseTopicPartition, end-first)
	for i := range t.Partitions {
		p := &t.Partitions[i]
		p.Default()
		shard := topic.Partitions[first+i].Shard
		p.Partition = int32(first + i)
		p.LeaderID, p.LeaderEpoch = m.request.broker().ShardLeader(shard)
		if !m.reachable(p.LeaderID) {
			p.LeaderID = -1
		}
		p.Replicas, p.ISR, p.OfflineReplicas = m.replicas.Assignment(shard), m.replicas.InSync(shard), m.replicas.Offline(shard)
		p.EligibleLeaderReplicas, p.LastKnownELR = []int32{}, []int32{} // Java's client does not expect null
	}
	return t
}
