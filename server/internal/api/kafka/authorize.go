package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// Handlers know nothing of access control. A guard stands around each: it takes out of a request what access.Authorizer.Allows does not
// allow, lets the handler answer the rest, and adds the refusals to its answer. Every API key has a guard (see apiTable), and one
// without would be refused. Produce and Fetch, which are decoded by hand, ask topicAccess instead.
//
// A refusal is TOPIC_, GROUP_, CLUSTER_ or TRANSACTIONAL_ID_AUTHORIZATION_FAILED. Where a request names several resources, only those that
// were refused get it. Which operation a request needs is as in Kafka.

// A guard answers a request with the help of its handler.
type guard func(r *request, in kmsg.Request, next handler) kmsg.Response

// typedGuard makes a guard of a function that takes its own types of request and response. next answers what is left of in.
func typedGuard[In kmsg.Request, Out kmsg.Response](f func(r *request, in In, next func() Out) Out) guard {
	return func(r *request, in kmsg.Request, handle handler) kmsg.Response {
		ended := false
		typed, _ := in.(In)
		out := f(r, typed, func() Out {
			response := handle(r, in)
			if response == nil { // the connection is to be closed: what the guard returns does not matter
				ended, response = true, in.ResponseKind()
			}
			out, _ := response.(Out)
			return out
		})
		if ended {
			return nil
		}
		return out
	}
}

// unguarded is for requests that everybody may send who is logged in.
func unguarded(r *request, in kmsg.Request, next handler) kmsg.Response { return next(r, in) }

// answer answers a request as far as the client may have it.
func (a *api) answer(r *request, in kmsg.Request) kmsg.Response {
	if a.byID != nil {
		return a.byID(r, in, func() kmsg.Response { return a.answerAllowed(r, in) })
	}
	return a.answerAllowed(r, in)
}

func (a *api) answerAllowed(r *request, in kmsg.Request) kmsg.Response {
	control := r.connection.server.config.Access
	switch {
	case control == nil && !a.altersAccess:
		return a.handle(r, in)
	case a.guard == nil:
		return nil
	}
	out := a.guard(r, in, a.handle)
	if control != nil {
		a.audit(r, in, out)
	}
	return out
}

// allows reports whether the client may do what it asks for. A refusal goes into the audit log.
func (r *request) allows(o access.Operation, t access.ResourceType, name string) bool {
	return r.connection.server.config.Access.Allows(&r.connection.client, r.apiName(), o, access.Resource{Type: t, Name: name})
}

// wouldAllow is like allows, but records no refusal. It is for resources that the client did not name.
func (r *request) wouldAllow(o access.Operation, t access.ResourceType, name string) bool {
	return r.connection.server.config.Access.Authorizer.Allows(&r.connection.client, o, access.Resource{Type: t, Name: name})
}

// apiName returns the name of the request's API key.
func (r *request) apiName() string { return r.connection.server.apiByKey(r.key).name }

func (r *request) allowsCluster(o access.Operation) bool {
	return r.allows(o, access.Cluster, access.ClusterName)
}

// clusterOperations returns what the client may do with the cluster, which is nothing for one that may not describe it.
func (r *request) clusterOperations() int32 {
	if !r.wouldAllow(access.Describe, access.Cluster, access.ClusterName) {
		return 0
	}
	return r.operations(access.Cluster, access.ClusterName)
}

// operations returns what the client may do with a resource, as a set of bits.
func (r *request) operations(t access.ResourceType, name string) int32 {
	return r.connection.server.config.Access.Authorizer.Operations(&r.connection.client, access.Resource{Type: t, Name: name})
}

// split takes the elements that are not allowed out of a list and returns them.
func split[T any](all *[]T, allowed func(*T) bool) (denied []T) {
	*all = slices.DeleteFunc(*all, func(element T) bool {
		if allowed(&element) {
			return false
		}
		denied = append(denied, element)
		return true
	})
	return denied
}

// topicAccess remembers what was decided about the topic that a connection named last. It belongs to one goroutine.
type topicAccess struct {
	rules     *access.Rules
	principal access.Principal
	topic     string
	operation access.Operation
	allowed   bool
}

// check returns an error unless the connection's client may do something with a topic.
func (t *topicAccess) check(c *connection, via string, o access.Operation, topic string) error {
	config := c.server.config.Access
	if config == nil {
		return nil
	}
	if rules := config.Authorizer.Rules(); t.rules != rules || t.topic != topic || t.operation != o || t.principal != c.client.Principal {
		*t = topicAccess{rules, c.client.Principal, topic, o, config.Authorizer.Allows(&c.client, o, access.Resource{Type: access.Topic, Name: topic})}
	}
	allowed := t.allowed
	if len(topic) > maxKeptNames {
		*t = topicAccess{}
	}
	if !allowed {
		config.Denied(&c.client, via, o, access.Resource{Type: access.Topic, Name: topic})
		return errTopicAccess
	}
	return nil
}

func guardListOffsets(r *request, in *kmsg.ListOffsetsRequest, next func() *kmsg.ListOffsetsResponse) *kmsg.ListOffsetsResponse {
	denied := split(&in.Topics, func(t *kmsg.ListOffsetsRequestTopic) bool { return r.allows(access.Describe, access.Topic, t.Topic) })
	out := next()
	for i := range denied {
		topic := kmsg.NewListOffsetsResponseTopic()
		topic.Topic = denied[i].Topic
		for j := range denied[i].Partitions {
			p := kmsg.NewListOffsetsResponseTopicPartition()
			p.Partition, p.ErrorCode = denied[i].Partitions[j].Partition, r.code(errTopicAccess)
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// guardMetadata tells nobody of topics that they may not describe, and creates none for those who may not create it.
func guardMetadata(r *request, in *kmsg.MetadataRequest, next func() *kmsg.MetadataResponse) *kmsg.MetadataResponse {
	view := r.broker().View()
	listsAll := asksForAllTopics(in)
	creates := (in.AllowAutoTopicCreation || in.Version < firstToForbidCreation) && view.BrokerValue(meta.KeyAutoCreateTopics) != "false"
	denied := split(&in.Topics, func(t *kmsg.MetadataRequestTopic) bool {
		if t.TopicID != [16]byte{} {
			known := view.TopicByID(t.TopicID)
			return known == nil || r.allows(access.Describe, access.Topic, known.Name)
		}
		name := stringOrEmpty(t.Topic)
		exists := view.TopicByName(name) != nil || meta.IsInternal(name)
		return r.allows(access.Describe, access.Topic, name) && (exists || !creates || r.allowsCreate(name))
	})
	var out *kmsg.MetadataResponse
	if version := in.Version; version == 0 && len(in.Topics) == 0 && !listsAll {
		in.Version = 1 // with 0, no topics would mean all
		out = next()
		in.Version, out.Version = version, version
	} else {
		out = next()
	}
	out.Topics = slices.DeleteFunc(out.Topics, func(t kmsg.MetadataResponseTopic) bool {
		return listsAll && !r.wouldAllow(access.Describe, access.Topic, stringOrEmpty(t.Topic))
	})
	for i := range denied {
		t := kmsg.NewMetadataResponseTopic()
		t.Topic, t.TopicID, t.ErrorCode = denied[i].Topic, denied[i].TopicID, r.code(errTopicAccess)
		t.Partitions = []kmsg.MetadataResponseTopicPartition{}
		out.Topics = append(out.Topics, t)
	}
	if in.IncludeTopicAuthorizedOperations {
		for i := range out.Topics {
			if t := &out.Topics[i]; t.ErrorCode == 0 {
				t.AuthorizedOperations = r.operations(access.Topic, stringOrEmpty(t.Topic))
			}
		}
	}
	if in.IncludeClusterAuthorizedOperations {
		out.AuthorizedOperations = r.clusterOperations()
	}
	return out
}

func (r *request) allowsCreate(topic string) bool {
	return r.wouldAllow(access.Create, access.Cluster, access.ClusterName) || r.allows(access.Create, access.Topic, topic)
}

func guardDescribeCluster(r *request, in *kmsg.DescribeClusterRequest, next func() *kmsg.DescribeClusterResponse) *kmsg.DescribeClusterResponse {
	out := next()
	if in.IncludeClusterAuthorizedOperations && out.ErrorCode == 0 {
		out.ClusterAuthorizedOperations = r.clusterOperations()
	}
	return out
}

func guardOffsetForLeaderEpoch(r *request, in *kmsg.OffsetForLeaderEpochRequest, next func() *kmsg.OffsetForLeaderEpochResponse) *kmsg.OffsetForLeaderEpochResponse {
	replica := r.wouldAllow(access.ClusterAction, access.Cluster, access.ClusterName)
	denied := split(&in.Topics, func(t *kmsg.OffsetForLeaderEpochRequestTopic) bool {
		return replica || r.allows(access.Describe, access.Topic, t.Topic)
	})
	out := next()
	for i := range denied {
		topic := kmsg.NewOffsetForLeaderEpochResponseTopic()
		topic.Topic = denied[i].Topic
		for j := range denied[i].Partitions {
			p := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			p.Partition, p.ErrorCode, p.LeaderEpoch, p.EndOffset = denied[i].Partitions[j].Partition, r.code(errTopicAccess), -1, -1
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func guardInitProducerID(r *request, in *kmsg.InitProducerIDRequest, next func() *kmsg.InitProducerIDResponse) *kmsg.InitProducerIDResponse {
	out, _ := in.ResponseKind().(*kmsg.InitProducerIDResponse)
	out.ProducerID, out.ProducerEpoch = -1, -1
	mayWrite := func() bool {
		return r.wouldAllow(access.IdempotentWrite, access.Cluster, access.ClusterName) ||
			r.connection.server.config.Access.Authorizer.AllowsSome(&r.connection.client, access.Write, access.Topic) ||
			r.allowsCluster(access.IdempotentWrite) // which it does not: this records the refusal
	}
	switch {
	case in.TransactionalID != nil && !r.allows(access.Write, access.TransactionalID, *in.TransactionalID):
		out.ErrorCode = r.code(errTransactionAccess)
	case in.TransactionalID == nil && !mayWrite():
		out.ErrorCode = r.code(errClusterAccess)
	default:
		return next()
	}
	return out
}
