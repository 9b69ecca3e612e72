package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// CreateTopics (key 19), versions 2 to 7.
//
// Behaviour: creates topics. Each succeeds or fails on its own, but all are written in one entry of the
// metadata. validate_only checks the request and changes nothing. -1 partitions and -1 replicas mean the
// defaults. Internal topics always exist.
//
// Versions: 5 is flexible and returns the number of partitions and replicas, and all configs (never null,
// which Java's tools take for success); 7 returns the topic's id.

func createTopics(r *request, in *kmsg.CreateTopicsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.CreateTopicsResponse)
	wanted := &meta.CreateTopics{ValidateOnly: in.ValidateOnly}
	if r.connection.server.config.Access != nil {
		wanted.Creator = r.connection.client.Principal
	}
	indexes := make([]int, len(in.Topics)) // in wanted.Topics, or -1
	for i := range in.Topics {
		t := &in.Topics[i]
		indexes[i] = -1
		if meta.IsInternal(t.Topic) {
			continue
		}
		topic := meta.CreateTopic{Name: t.Topic, Partitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor}
		for _, a := range t.ReplicaAssignment {
			topic.Assignments = append(topic.Assignments, meta.ReplicaAssignment{Partition: a.Partition, Nodes: a.Replicas})
		}
		for _, c := range t.Configs {
			topic.Configs = append(topic.Configs, meta.Setting{Name: c.Name, Value: c.Value})
		}
		indexes[i] = len(wanted.Topics)
		wanted.Topics = append(wanted.Topics, topic)
	}
	ctx, cancel := r.timeout(in.TimeoutMillis)
	defer cancel()
	result, err := r.broker().Metadata().CreateTopics(ctx, wanted)
	for i := range in.Topics {
		created := meta.CreateTopicResult{Err: err}
		switch {
		case indexes[i] < 0:
			created.Err = fmt.Errorf("topic %q is internal and always there: %w", in.Topics[i].Topic, meta.ErrTopicExists)
		case err == nil:
			created = result.Topics[indexes[i]]
		}
		bytes := len(in.Topics[i].Topic)
		for j := range created.Configs {
			bytes += structBytes/2 + len(created.Configs[j].Name) + len(stringOrEmpty(created.Configs[j].Value))
		}
		if !r.reserveResponse(bytes) {
			return nil
		}
		out.Topics = append(out.Topics, createdTopic(r, in.Topics[i].Topic, &created))
	}
	return out
}

func createdTopic(r *request, name string, created *meta.CreateTopicResult) kmsg.CreateTopicsResponseTopic {
	t := kmsg.NewCreateTopicsResponseTopic()
	t.Topic = name
	t.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
	if t.ErrorCode, t.ErrorMessage = r.code(created.Err), errorMessage(created.Err); created.Err != nil {
		return t
	}
	t.TopicID, t.NumPartitions, t.ReplicationFactor = created.ID, created.Partitions, created.ReplicationFactor
	for i := range created.Configs {
		entry := &created.Configs[i]
		c := kmsg.NewCreateTopicsResponseTopicConfig()
		c.Name, c.Value, c.ReadOnly, c.IsSensitive = entry.Name, entry.Value, entry.ReadOnly, entry.Sensitive
		c.Source = int8(entry.Source)
		t.Configs = append(t.Configs, c)
	}
	return t
}
