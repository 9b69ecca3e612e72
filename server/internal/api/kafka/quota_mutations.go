package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// The quota of controller mutations counts the partitions that requests create and delete. Since KIP-599, requests are refused once it is
// exceeded; older versions, whose clients would take that for a failure, are only throttled.

var errMutationQuota = errors.New("the quota controller_mutation_rate is exceeded: try again later")

// mutate counts partitions and reports whether they may be changed.
func (u *quotaUse) mutate(partitions int, strict bool) bool {
	limit := &u.limits[access.ControllerMutationRate]
	if partitions <= 0 || strict && u.connection.server.meters.Add(limit, 0) > 0 {
		u.add(access.ControllerMutationRate, 0)
		return partitions <= 0
	}
	u.add(access.ControllerMutationRate, float64(partitions))
	return true
}

func createTopicsInQuota(r *request, in *kmsg.CreateTopicsRequest) kmsg.Response {
	if r.quota == nil || in.ValidateOnly {
		return createTopics(r, in)
	}
	view := r.broker().View()
	refused := split(&in.Topics, func(t *kmsg.CreateTopicsRequestTopic) bool {
		partitions := max(int(t.NumPartitions), len(t.ReplicaAssignment), 1)
		if view.TopicByName(t.Topic) != nil { // which will fail
			partitions = 0
		}
		return r.quota.mutate(partitions, in.Version >= 6)
	})
	response := createTopics(r, in)
	if out, ok := response.(*kmsg.CreateTopicsResponse); ok {
		for i := range refused {
			out.Topics = append(out.Topics, createdTopic(r, refused[i].Topic, &meta.CreateTopicResult{Err: errMutationQuota}))
		}
	}
	return response
}

func deleteTopicsInQuota(r *request, in *kmsg.DeleteTopicsRequest) kmsg.Response {
	if r.quota == nil {
		return deleteTopics(r, in)
	}
	view := r.broker().View()
	mutate := func(topic *meta.Topic) bool {
		return r.quota.mutate(partitionsOf(topic), in.Version >= 5)
	}
	names := split(&in.TopicNames, func(name *string) bool { return mutate(view.TopicByName(*name)) })
	topics := split(&in.Topics, func(t *kmsg.DeleteTopicsRequestTopic) bool {
		if t.Topic != nil {
			return mutate(view.TopicByName(*t.Topic))
		}
		return mutate(view.TopicByID(record.TopicID(t.TopicID)))
	})
	for i := range names {
		topics = append(topics, kmsg.DeleteTopicsRequestTopic{Topic: &names[i]})
	}
	response := deleteTopics(r, in)
	if out, ok := response.(*kmsg.DeleteTopicsResponse); ok {
		for i := range topics {
			t := kmsg.NewDeleteTopicsResponseTopic()
			t.Topic, t.TopicID = topics[i].Topic, topics[i].TopicID
			t.ErrorCode, t.ErrorMessage = r.code(errMutationQuota), errorMessage(errMutationQuota)
			out.Topics = append(out.Topics, t)
		}
	}
	return response
}

func createPartitionsInQuota(r *request, in *kmsg.CreatePartitionsRequest) kmsg.Response {
	if r.quota == nil || in.ValidateOnly {
		return createPartitions(r, in)
	}
	view := r.broker().View()
	refused := split(&in.Topics, func(t *kmsg.CreatePartitionsRequestTopic) bool {
		added := 0
		if topic := view.TopicByName(t.Topic); topic != nil {
			added = int(t.Count) - partitionsOf(topic)
		}
		return r.quota.mutate(added, in.Version >= 3)
	})
	response := createPartitions(r, in)
	if out, ok := response.(*kmsg.CreatePartitionsResponse); ok {
		for i := range refused {
			t := kmsg.NewCreatePartitionsResponseTopic()
			t.Topic, t.ErrorCode, t.ErrorMessage = refused[i].Topic, r.code(errMutationQuota), errorMessage(errMutationQuota)
			out.Topics = append(out.Topics, t)
		}
	}
	return response
}

func partitionsOf(topic *meta.Topic) int {
	if topic == nil {
		return 0
	}
	return len(topic.Partitions)
}
