package group

import (
	"time"

	"github.com/stela-db/stela/log/record"
)

// Epochs with a meaning of their own in a ConsumerHeartbeat.
const (
	epochJoin       int32 = 0  // the member has no partitions and joins
	epochLeave      int32 = -1 // the member leaves
	epochStaticLeft int32 = -2 // the static member leaves, and will be back within its session timeout
)

// ConsumerHeartbeat joins a group of the newer protocol, keeps the session alive, tells what the member has, and leaves. The response
// is a *ConsumerHeartbeatResult. Except when a member joins, fields without a value leave what the member said last.
type ConsumerHeartbeat struct {
	Group            string
	MemberID         string // empty for a new member that wants to get an id
	RequireMemberID  bool   // from version 1 on
	Epoch            int32  // the member's, as in the last response; see the constants
	InstanceID       string
	Rack             string
	ClientID         string
	ClientHost       string
	RebalanceTimeout time.Duration // negative for none
	Topics           []string      // nil for none
	Expression       *string       // a regular expression that matches whole names of topics
	Assignor         string
	Owned            []record.Partition // that the member has, in any order; nil for none
	OwnsUnknown      bool               // it also has partitions of topics that this node does not know, any more or yet
	// MayDescribe says which topics the member may find with its expression. Nil for all.
	MayDescribe func(topic string) bool
}

// ConsumerHeartbeatResult is the response to ConsumerHeartbeat.
type ConsumerHeartbeatResult struct {
	MemberID string
	Epoch    int32
	Interval time.Duration // until the next heartbeat
	// Assigned is what the member may consume, sorted; it has to give up everything else. Nil if nothing has changed.
	Assigned []record.Partition
}

// ConsumerDescribe asks for a group of the newer protocol. The response is a *ConsumerDescription, or ErrGroupNotFound.
type ConsumerDescribe struct {
	Group string
}

// A ConsumerDescription is the response to ConsumerDescribe.
type ConsumerDescription struct {
	State    State
	Epoch    int32
	Assignor string
	Members  []DescribedConsumer // sorted by id
}

// A DescribedConsumer is one member of a ConsumerDescription.
type DescribedConsumer struct {
	ID         string
	InstanceID string
	Rack       string
	ClientID   string
	ClientHost string
	Epoch      int32
	Topics     []string
	Expression string
	Assigned   []record.Partition
	Target     []record.Partition
	IsClassic  bool // uses the older protocol
}

func (*ConsumerHeartbeat) isRequest() {}
func (*ConsumerDescribe) isRequest()  {}

// Topics is what the leader knows of the cluster's topics. It does not change.
type Topics interface {
	// Version differs from an earlier one if a topic was created, deleted or got partitions since.
	Version() TopicsVersion
	// Partitions returns the partitions of a topic, in their order; nil if there is no such topic.
	Partitions(topic string) []record.Partition
	// Find returns a partition's topic and its number there. It is false if the partition does not exist.
	Find(partition record.Partition) (topic string, index int32, ok bool)
	// Knows reports whether a partition exists or was deleted. Otherwise these topics are older than who has heard of it.
	Knows(partition record.Partition) bool
	// Match returns the topics whose whole name matches a regular expression, or ErrInvalidExpression.
	Match(expression string) ([]string, error)
}

// A TopicsVersion identifies a state of the topics on one node.
type TopicsVersion struct {
	Deletions  uint64
	Topics     int
	Partitions int
}

// noTopics is for state machines that are told of no topics.
type noTopics struct{}

func (noTopics) Version() TopicsVersion                      { return TopicsVersion{} }
func (noTopics) Partitions(string) []record.Partition        { return nil }
func (noTopics) Find(record.Partition) (string, int32, bool) { return "", 0, false }
func (noTopics) Knows(record.Partition) bool                 { return true }
func (noTopics) Match(string) ([]string, error)              { return nil, nil }
