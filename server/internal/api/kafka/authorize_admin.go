package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

// guardCreateTopics also keeps the configs of new topics from those who may not see them.
func guardCreateTopics(r *request, in *kmsg.CreateTopicsRequest, next func() *kmsg.CreateTopicsResponse) *kmsg.CreateTopicsResponse {
	denied := split(&in.Topics, func(t *kmsg.CreateTopicsRequestTopic) bool { return r.allowsCreate(t.Topic) })
	out := next()
	for i := range out.Topics {
		if t := &out.Topics[i]; t.ErrorCode == 0 && !r.wouldAllow(access.DescribeConfigs, access.Topic, t.Topic) {
			t.Configs, t.NumPartitions, t.ReplicationFactor = nil, -1, -1
			t.ConfigErrorCode = errorCode(errTopicAccess)
		}
	}
	for i := range denied {
		t := kmsg.NewCreateTopicsResponseTopic()
		t.Topic, t.ErrorCode, t.ErrorMessage = denied[i].Topic, r.code(errTopicAccess), errorMessage(errTopicAccess)
		t.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
		out.Topics = append(out.Topics, t)
	}
	return out
}

// guardDeleteTopics tells the name of a topic that was named by its id only to those who may describe it.
func guardDeleteTopics(r *request, in *kmsg.DeleteTopicsRequest, next func() *kmsg.DeleteTopicsResponse) *kmsg.DeleteTopicsResponse {
	view := r.broker().View()
	// Who may describe topics may learn that there is none of a name.
	allowed := func(name string) bool {
		return r.allows(access.Describe, access.Topic, name) && (view.TopicByName(name) == nil || r.allows(access.Delete, access.Topic, name))
	}
	names := split(&in.TopicNames, func(name *string) bool { return allowed(*name) })
	topics := split(&in.Topics, func(t *kmsg.DeleteTopicsRequestTopic) bool {
		if t.Topic != nil {
			return allowed(*t.Topic)
		}
		known := view.TopicByID(t.TopicID)
		return known == nil || r.allows(access.Delete, access.Topic, known.Name)
	})
	out := next()
	refuse := func(name *string, id [16]byte) {
		t := kmsg.NewDeleteTopicsResponseTopic()
		t.Topic, t.TopicID, t.ErrorCode, t.ErrorMessage = name, id, r.code(errTopicAccess), errorMessage(errTopicAccess)
		out.Topics = append(out.Topics, t)
	}
	for _, name := range names {
		refuse(&name, [16]byte{})
	}
	for i := range topics {
		name := topics[i].Topic
		if known := view.TopicByID(topics[i].TopicID); name == nil && known != nil && r.wouldAllow(access.Describe, access.Topic, known.Name) {
			name = &known.Name
		}
		refuse(name, topics[i].TopicID)
	}
	return out
}

func guardDeleteRecords(r *request, in *kmsg.DeleteRecordsRequest, next func() *kmsg.DeleteRecordsResponse) *kmsg.DeleteRecordsResponse {
	denied := split(&in.Topics, func(t *kmsg.DeleteRecordsRequestTopic) bool { return r.allows(access.Delete, access.Topic, t.Topic) })
	out := next()
	for i := range denied {
		topic := kmsg.NewDeleteRecordsResponseTopic()
		topic.Topic = denied[i].Topic
		for _, asked := range denied[i].Partitions {
			p := kmsg.NewDeleteRecordsResponseTopicPartition()
			p.Partition, p.LowWatermark, p.ErrorCode = asked.Partition, -1, r.code(errTopicAccess)
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func guardCreatePartitions(r *request, in *kmsg.CreatePartitionsRequest, next func() *kmsg.CreatePartitionsResponse) *kmsg.CreatePartitionsResponse {
	denied := split(&in.Topics, func(t *kmsg.CreatePartitionsRequestTopic) bool { return r.allows(access.Alter, access.Topic, t.Topic) })
	out := next()
	for i := range denied {
		t := kmsg.NewCreatePartitionsResponseTopic()
		t.Topic, t.ErrorCode, t.ErrorMessage = denied[i].Topic, r.code(errTopicAccess), errorMessage(errTopicAccess)
		out.Topics = append(out.Topics, t)
	}
	return out
}

// configAccess returns what the permission for the configs of a resource is about, and the error of those without. What has no configs
// is left to the handler.
func configAccess(kind kmsg.ConfigResourceType, name string) (access.Resource, error) {
	const clientMetrics = 16
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		return access.Resource{Type: access.Topic, Name: name}, errTopicAccess
	case kmsg.ConfigResourceTypeGroupConfig:
		return access.Resource{Type: access.Group, Name: name}, errGroupAccess
	case kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger, clientMetrics:
		return access.TheCluster, errClusterAccess
	default:
		return access.Resource{}, nil
	}
}

// allowsConfigs reports whether the client may do something with the configs of a resource.
func (r *request) allowsConfigs(o access.Operation, kind kmsg.ConfigResourceType, name string) bool {
	resource, refusal := configAccess(kind, name)
	return refusal == nil || r.allows(o, resource.Type, resource.Name)
}

func guardDescribeConfigs(r *request, in *kmsg.DescribeConfigsRequest, next func() *kmsg.DescribeConfigsResponse) *kmsg.DescribeConfigsResponse {
	denied := split(&in.Resources, func(resource *kmsg.DescribeConfigsRequestResource) bool {
		return r.allowsConfigs(access.DescribeConfigs, resource.ResourceType, resource.ResourceName)
	})
	out := next()
	for i := range denied {
		response := kmsg.NewDescribeConfigsResponseResource()
		response.ResourceType, response.ResourceName = denied[i].ResourceType, denied[i].ResourceName
		_, err := configAccess(response.ResourceType, response.ResourceName)
		response.ErrorCode, response.ErrorMessage = r.code(err), errorMessage(err)
		response.Configs = []kmsg.DescribeConfigsResponseResourceConfig{}
		out.Resources = append(out.Resources, response)
	}
	return out
}

func guardAlterConfigs(r *request, in *kmsg.AlterConfigsRequest, next func() *kmsg.AlterConfigsResponse) *kmsg.AlterConfigsResponse {
	denied := split(&in.Resources, func(resource *kmsg.AlterConfigsRequestResource) bool {
		return r.allowsConfigs(access.AlterConfigs, resource.ResourceType, resource.ResourceName)
	})
	out := next()
	for i := range denied {
		response := kmsg.NewAlterConfigsResponseResource()
		response.ResourceType, response.ResourceName = denied[i].ResourceType, denied[i].ResourceName
		_, err := configAccess(response.ResourceType, response.ResourceName)
		response.ErrorCode, response.ErrorMessage = r.code(err), errorMessage(err)
		out.Resources = append(out.Resources, response)
	}
	return out
}

func guardIncrementalAlterConfigs(r *request, in *kmsg.IncrementalAlterConfigsRequest, next func() *kmsg.IncrementalAlterConfigsResponse) *kmsg.IncrementalAlterConfigsResponse {
	var denied []kmsg.IncrementalAlterConfigsResponseResource
	allowed := in.Resources[:0]
	for _, resource := range in.Resources {
		err := r.authorizeChange(&resource)
		if err == nil {
			allowed = append(allowed, resource)
			continue
		}
		response := kmsg.NewIncrementalAlterConfigsResponseResource()
		response.ResourceType, response.ResourceName = resource.ResourceType, resource.ResourceName
		response.ErrorCode, response.ErrorMessage = r.code(err), errorMessage(err)
		denied = append(denied, response)
	}
	in.Resources = allowed
	out := next()
	out.Resources = append(out.Resources, denied...)
	return out
}
