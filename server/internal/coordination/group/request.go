package group

import (
	"time"

	"github.com/stela-db/stela/log/record"
)

// A Request is one of the pointers to the request types of this file.
type Request interface {
	isRequest()
}

// NoGeneration is the generation in commits of clients that assign partitions themselves, and in responses without a generation.
const NoGeneration int32 = -1

// Join joins the next generation of a group. The response is a *JoinResult. It
// is sent when the generation starts, which may take as long as the rebalance timeout.
type Join struct {
	Group              string
	MemberID           string // empty for a client that is not a member yet
	InstanceID         string // of a static member; empty for none
	ClientID           string
	ClientHost         string
	ProtocolType       string
	Protocols          []Protocol // in the order of preference
	SessionTimeout     time.Duration
	RebalanceTimeout   time.Duration
	RequireKnownMember bool // JoinGroup version 4 and above: a dynamic member gets its id first, and joins with it
	CanSkipAssignment  bool // JoinGroup version 9 and above
	Reason             string
	// MayDescribe is as in ConsumerHeartbeat.
	MayDescribe func(topic string) bool
}

// A Protocol is an assignment strategy that a member supports, with the member's metadata for it. The bytes are kept as long
// as the member exists.
type Protocol struct {
	Name     string
	Metadata []byte
}

// JoinResult is the response to Join. With ErrMemberIDRequired MemberID is the id to join with;
// with other errors it is that of the request, or empty.
type JoinResult struct {
	MemberID       string
	Generation     int32 // NoGeneration with an error
	ProtocolType   string
	Protocol       string
	Leader         string
	SkipAssignment bool
	Members        []JoinMember // for the leader only
}

// A JoinMember describes one member to the leader.
type JoinMember struct {
	ID         string
	InstanceID string
	Metadata   []byte
}

// Sync asks for the member's assignment; the leader's Sync contains those of all members. The response is a
// *SyncResult. It is sent when the leader's assignments are committed.
type Sync struct {
	Group        string
	MemberID     string
	InstanceID   string
	Generation   int32
	ProtocolType string // empty before version 5
	Protocol     string // likewise
	Assignments  []Assignment
}

// An Assignment is the leader's assignment for one member. The bytes are kept until the next generation.
type Assignment struct {
	MemberID string
	Data     []byte
}

// SyncResult is the response to Sync.
type SyncResult struct {
	ProtocolType string
	Protocol     string
	Assignment   []byte
}

// Heartbeat keeps a member's session alive. The response is nil; with ErrRebalanceInProgress the member has to join again.
type Heartbeat struct {
	Group      string
	MemberID   string
	InstanceID string
	Generation int32
	// MayDescribe is as in ConsumerHeartbeat.
	MayDescribe func(topic string) bool
}

// Leave removes members. The response is a *LeaveResult.
type Leave struct {
	Group   string
	Members []LeaveMember
}

// A LeaveMember is a member to remove. An administrator removes a static member by its InstanceID, with an empty MemberID.
type LeaveMember struct {
	MemberID   string
	InstanceID string
	Reason     string
}

// LeaveResult is the response to Leave, with one element for each member, in the order of the request.
type LeaveResult struct {
	Members []LeaveMemberResult
}

// LeaveMemberResult is the result for one member.
type LeaveMemberResult struct {
	MemberID   string
	InstanceID string
	Err        error
}

// OffsetCommit stores offsets. The response is a *CommitResult, or an error for the whole request.
type OffsetCommit struct {
	Group                string
	MemberID             string // empty from a client that assigns partitions itself
	InstanceID           string
	Generation           int32         // NoGeneration from a client that assigns partitions itself
	Retention            time.Duration // negative: the configured one; only versions 2 to 4 can set it
	ReportsGroupNotFound bool          // version 9 and above: an unknown group is ErrGroupNotFound, below ErrIllegalGeneration
	Topics               []CommitTopic
	// Expected has offsets that the commit must replace, -1 for none. Otherwise it fails with ErrOffsetsMoved.
	Expected map[record.Partition]record.Offset
}

// A CommitTopic is the offsets of one topic.
type CommitTopic struct {
	Name       string
	Partitions []CommitPartition
}

// A CommitPartition is the offset of one partition.
type CommitPartition struct {
	Index       int32            // within the topic
	Number      record.Partition // within the cluster: distinguishes a deleted topic from a new one of the same name
	Offset      record.Offset
	LeaderEpoch int32 // -1 when not known
	Metadata    string
}

// CommitResult is the response to OffsetCommit and OffsetDelete, with the topics and partitions of the request in their order.
type CommitResult struct {
	Topics []CommitTopicResult
}

// CommitTopicResult is the result for one topic.
type CommitTopicResult struct {
	Name       string
	Partitions []CommitPartitionResult
}

// CommitPartitionResult is the result for one partition.
type CommitPartitionResult struct {
	Index int32
	Err   error
}

// OffsetFetch asks for committed offsets. The response is a *FetchResult. An unknown group
// has no offsets, which is not an error.
type OffsetFetch struct {
	Group    string
	MemberID string // of a group of the newer protocol; empty for none
	Epoch    int32  // the member's
	All      bool   // every offset of the group; Topics is ignored
	Stable   bool   // wait for transactions: their partitions get ErrUnstableOffset
	Topics   []FetchTopic
}

// A FetchTopic lists partitions of one topic.
type FetchTopic struct {
	Name       string
	Partitions []int32
}

// FetchResult is the response to OffsetFetch, in the order of the request, or with All sorted by topic and partition.
type FetchResult struct {
	Topics []FetchTopicResult
}

// FetchTopicResult is the offsets of one topic.
type FetchTopicResult struct {
	Name       string
	Partitions []FetchPartitionResult
}

// FetchPartitionResult is the offset of one partition: Offset -1, LeaderEpoch -1 and no Metadata when none is committed.
type FetchPartitionResult struct {
	Index       int32
	Number      record.Partition
	Offset      record.Offset
	LeaderEpoch int32
	Metadata    string
	Err         error
}

// OffsetDelete deletes committed offsets. The response is a *CommitResult, or an error for the whole request.
type OffsetDelete struct {
	Group  string
	Topics []FetchTopic
}

// Describe asks for a group's state and members. The response is a *DescribeResult, with StateDead for an unknown group.
type Describe struct {
	Group string
}

// A DescribeResult is the response to Describe.
type DescribeResult struct {
	Group        string
	State        State
	ProtocolType string
	Protocol     string // only of a stable group
	Members      []DescribedMember
}

// A DescribedMember is one member of a DescribeResult.
type DescribedMember struct {
	ID         string
	InstanceID string
	ClientID   string
	ClientHost string
	Metadata   []byte // of the chosen protocol; only in a stable group
	Assignment []byte
}

// List asks for the groups of the shard. The response is a *ListResult, sorted by name.
type List struct {
	States []string // names of states, case-insensitive; empty for all
	Types  []string // "classic" or "consumer", case-insensitive; empty for all
}

// A ListResult is the response to List.
type ListResult struct {
	Groups []ListedGroup
}

// A ListedGroup is one group of a ListResult.
type ListedGroup struct {
	Group        string
	Type         string // "classic" or, for groups of the newer protocol, "consumer"
	ProtocolType string
	State        State
}

// Delete deletes an empty group with its offsets. The response is nil.
type Delete struct {
	Group string
}

// DeletePartitionOffsets deletes the offsets of deleted partitions in all groups. The response is nil.
type DeletePartitionOffsets struct {
	// IsDeleted reports whether a partition was deleted. It is called before Handle returns.
	IsDeleted func(record.Partition) bool
}

func (*Join) isRequest()                   {}
func (*Sync) isRequest()                   {}
func (*Heartbeat) isRequest()              {}
func (*Leave) isRequest()                  {}
func (*OffsetCommit) isRequest()           {}
func (*OffsetFetch) isRequest()            {}
func (*OffsetDelete) isRequest()           {}
func (*Describe) isRequest()               {}
func (*List) isRequest()                   {}
func (*Delete) isRequest()                 {}
func (*DeletePartitionOffsets) isRequest() {}

// A Response is a pointer to the type that the request's documentation names, or nil.
type Response any
