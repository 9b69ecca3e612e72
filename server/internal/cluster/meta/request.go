package meta

import (
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A Request is one of the pointers to the request types of this file.
type Request interface {
	isRequest()
}

// A Response is a pointer to the type that the request's documentation names.
type Response any

// A Setting is the name and value of a config. A nil Value means the default.
type Setting struct {
	Name  string
	Value *string
}

// CreateTopics creates topics. Some may fail and others succeed. The response is a *CreateTopicsResult.
type CreateTopics struct {
	Topics       []CreateTopic
	ValidateOnly bool
	// Creator is the user who asks, or empty without access control.
	Creator access.Principal `json:",omitempty"`
}

// A CreateTopic is one topic to create.
type CreateTopic struct {
	Name              string
	Partitions        int32 // -1: the default
	ReplicationFactor int16 // -1: the default
	Assignments       []ReplicaAssignment
	Configs           []Setting
}

// A ReplicaAssignment asks for the replicas of a partition to be on certain brokers. It is checked as in Kafka, but has no
// effect: every node has a replica of every shard.
type ReplicaAssignment struct {
	Partition int32
	Nodes     []int32
}

// CreateTopicsResult is the response to CreateTopics, with the topics of the request in their order.
type CreateTopicsResult struct {
	Topics []CreateTopicResult
}

// A CreateTopicResult is the result for one topic. If Err is nil it describes the topic, which
// does not exist with ValidateOnly (then ID is zero).
type CreateTopicResult struct {
	Name              string
	ID                record.TopicID
	Partitions        int32
	ReplicationFactor int16
	Set               map[string]string // the configs that are set for the topic
	// Configs are all configs of the topic. StateMachine leaves them out, since they are large (see View.DescribeConfigs).
	Configs []ConfigEntry
	Err     error
}

// DeleteTopics deletes topics. Some may fail and others succeed. The response is a *DeleteTopicsResult.
type DeleteTopics struct {
	Topics []TopicRef
	// OnlyClosed rejects the topics that are open. A controller of an earlier release ignores it.
	OnlyClosed bool `json:",omitempty"`
}

// A TopicRef refers to a topic by name, or by id if the name is empty.
type TopicRef struct {
	Name string
	ID   record.TopicID
}

// DeleteTopicsResult is the response to DeleteTopics, with the topics of the request in their order. Name and id are both set if known.
type DeleteTopicsResult struct {
	Topics []DeleteTopicResult
}

// DeleteTopicResult is the result for one topic.
type DeleteTopicResult struct {
	TopicRef
	Err error
}

// CreatePartitions adds partitions to topics. The response is a *CreatePartitionsResult.
type CreatePartitions struct {
	Topics       []AddPartitions
	ValidateOnly bool
}

// AddPartitions adds partitions to one topic.
type AddPartitions struct {
	Name        string
	Count       int32     // of all partitions, not only the new ones
	Assignments [][]int32 // nodes of each new partition; empty: chosen by the cluster
}

// CreatePartitionsResult is the response to CreatePartitions, with the topics of the request in their order.
type CreatePartitionsResult struct {
	Topics []AddPartitionsResult
}

// AddPartitionsResult is the result for one topic.
type AddPartitionsResult struct {
	Name string
	Err  error
}

// ResourceType says what a config belongs to.
type ResourceType int8

// The types of resources, with Kafka's numbers.
const (
	ResourceTopic  ResourceType = 2
	ResourceBroker ResourceType = 4
	ResourceGroup  ResourceType = 32
)

// A Resource is what a config belongs to: a topic or group by its name, a broker by its number in decimal, or all
// brokers by an empty name.
type Resource struct {
	Type ResourceType
	Name string
}

// AlterConfigs replaces all configs of resources. The response is an *AlterConfigsResult.
type AlterConfigs struct {
	Resources    []ReplaceConfigs
	ValidateOnly bool
	// Conversions has a check for each topic that the request makes an event store, by name.
	Conversions map[string]ConversionCheck `json:",omitempty"`
	// Sponsors has the client for each group whose dead-letter configs the request sets, by name.
	Sponsors map[string]*Sponsorship `json:",omitempty"`
}

// ReplaceConfigs is one resource of AlterConfigs.
type ReplaceConfigs struct {
	Resource Resource
	Configs  []Setting
}

// IncrementalAlterConfigs changes single configs of resources. The response is an *AlterConfigsResult.
type IncrementalAlterConfigs struct {
	Resources    []ChangeConfigs
	ValidateOnly bool
	// TopicIDs has the ids that topics must have, by name. A controller of an earlier release ignores it.
	TopicIDs map[string]record.TopicID `json:",omitempty"`
	// Conversions has a check for each topic that the request makes an event store, by name.
	Conversions map[string]ConversionCheck `json:",omitempty"`
	// Sponsors has the client for each group whose dead-letter configs the request sets, by name.
	Sponsors map[string]*Sponsorship `json:",omitempty"`
}

// ChangeConfigs is one resource of IncrementalAlterConfigs.
type ChangeConfigs struct {
	Resource Resource
	Changes  []ConfigChange
}

// ConfigOperation says what to do with a config.
type ConfigOperation int8

// The operations, with Kafka's numbers. Append and subtract are for lists.
const (
	ConfigSet      ConfigOperation = 0
	ConfigDelete   ConfigOperation = 1
	ConfigAppend   ConfigOperation = 2
	ConfigSubtract ConfigOperation = 3
)

// A ConfigChange is one change of one config. Value is nil for ConfigDelete.
type ConfigChange struct {
	Name      string
	Operation ConfigOperation
	Value     *string
}

// AlterConfigsResult is the response to AlterConfigs and IncrementalAlterConfigs, with the resources of the request in their order.
type AlterConfigsResult struct {
	Resources []AlterConfigsResourceResult
}

// AlterConfigsResourceResult is the result for one resource.
type AlterConfigsResourceResult struct {
	Resource Resource
	Err      error
	// Unchanged says that the resource had these configs already. A controller of an earlier release never sets it.
	Unchanged bool
}

// RegisterBroker registers a broker with its addresses. The response is nil.
type RegisterBroker struct {
	Broker Broker
}

// AllocateProducerIDs allocates a block of producer ids to a broker. The response is a *ProducerIDBlock.
type AllocateProducerIDs struct {
	Node int32
}

// A ProducerIDBlock is a range of ids that is never allocated again: First to First+Count-1.
type ProducerIDBlock struct {
	First int64
	Count int32
}

func (*CreateTopics) isRequest()            {}
func (*DeleteTopics) isRequest()            {}
func (*CreatePartitions) isRequest()        {}
func (*AlterConfigs) isRequest()            {}
func (*IncrementalAlterConfigs) isRequest() {}
func (*RegisterBroker) isRequest()          {}
func (*AllocateProducerIDs) isRequest()     {}
func (*RaiseLevel) isRequest()              {}
func (*AlterAccess) isRequest()             {}
