package clients

import (
	"regexp"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A difference is a kind of wrong request that Stela answers in another way than Kafka, on purpose.
type difference struct {
	request      string // a regular expression for API, field and what is wrong with it
	kafka, stela string // regular expressions for what they answer
	reason       string
}

// differences are all that TestBadRequests accepts.
var differences = []difference{
	{`.*`, `UNKNOWN_SERVER_ERROR|nothing`, `.*`, "Kafka fails in an unexpected way"},
	{`Fetch ReplicaState.ID .*`, `NOT_LEADER_FOR_PARTITION`, `CLUSTER_AUTHORIZATION_FAILED`, "nodes do not replicate with Fetch"},
	{`Fetch Topics.Partitions.(LastFetchedEpoch|HighWatermark) .*`, `.*`, `NONE`, "only replicas use these fields"},
	{`(ListOffsets|OffsetForLeaderEpoch) Topics.Partitions.CurrentLeaderEpoch .*`, `FENCED_LEADER_EPOCH`, `NONE`, "any negative epoch says that the client knows none"},
	{`(ListOffsets|WriteTxnMarkers|AlterConfigs|AlterClientQuotas|DescribeUserSCRAMCredentials) .* twice`, `.*`, `.*`, "a repeated name is answered once, and the last value counts, or the request is refused"},
	{`(OffsetCommit|JoinGroup|SyncGroup|Heartbeat|LeaveGroup) .*InstanceID empty`, `.*`, `.*`, "an empty instance id is none"},
	{`(JoinGroup|ConsumerGroupHeartbeat) (MemberID|InstanceID|RackID) long`, `NONE|UNKNOWN_MEMBER_ID`, `INVALID_REQUEST`, "at most 255 bytes"},
	{`ConsumerGroupHeartbeat (InstanceID|RackID|ServerAssignor) empty`, `INVALID_REQUEST|UNSUPPORTED_ASSIGNOR`, `NONE`, "an empty name is none"},
	{`ConsumerGroupHeartbeat RebalanceTimeoutMillis (-5|lowest)`, `NONE`, `INVALID_REQUEST`, "a joining member needs a timeout"},
	{`ConsumerGroupHeartbeat Topics one`, `INVALID_REQUEST`, `NONE`, "partitions of unknown topics are left out"},
	{`SyncGroup Protocol(Type)? empty`, `INCONSISTENT_GROUP_PROTOCOL`, `NONE`, "an empty protocol is not compared"},
	{`SASLHandshake.*`, `ILLEGAL_SASL_STATE`, `UNSUPPORTED_SASL_MECHANISM`, "the list of mechanisms says more: it is empty"},
	{`.* TimeoutMillis (-5|lowest)`, `REQUEST_TIMED_OUT|NOT_LEADER_FOR_PARTITION`, `NONE|ELECTION_NOT_NEEDED`, "a negative timeout is the default"},
	{`(CreateTopics|CreatePartitions) .* highest`, `POLICY_VIOLATION`, `INVALID_PARTITIONS`, "10,000 partitions are the limit of a topic, not of a request"},
	{`CreatePartitions Topics.Assignment empty`, `INVALID_REPLICA_ASSIGNMENT`, `NONE`, "an empty assignment is none"},
	{`InitProducerID Producer(ID|Epoch) (-5|lowest)`, `PRODUCER_FENCED`, `INVALID_REQUEST`, "no producer has such an id or epoch"},
	{`AlterUserSCRAMCredentials Upsertions.* (illegal|null|empty|garbage)`, `NONE`, `UNACCEPTABLE_CREDENTIAL`, "nobody could log in with it"},
	{`WriteTxnMarkers Markers.(ProducerEpoch|CoordinatorEpoch|TransactionVersion) .*`, `INVALID_PRODUCER_EPOCH`, `NONE`, "without an open transaction there is nothing to end"},
	{`(Describe|Create|Delete)ACLs .*(Type|Operation) .*`, `NONE`, `INVALID_REQUEST`, "a filter or rule with unknown types would never match; users are not a resource"},
	{`(IncrementalAlter|Alter)Configs Resources.ResourceName empty`, `INVALID_REQUEST`, `INVALID_TOPIC_EXCEPTION`, "the name is what is wrong"},
	{`(AlterReplicaLogDirs|DescribeProducers) .*Topics.Topic .*`, `INVALID_TOPIC_EXCEPTION`, `LOG_DIR_NOT_FOUND|UNKNOWN_TOPIC_OR_PARTITION`, "a topic that cannot exist does not exist"},
	{`(DeleteGroups|OffsetDelete) Groups? .*`, `NONE`, `GROUP_ID_NOT_FOUND`, "a group that only has offsets of an open transaction does not exist yet"},
	{`DescribeClientQuotas Components.EntityType .*`, `UNSUPPORTED_VERSION`, `INVALID_REQUEST`, "no version has such a type"},
	{`DescribeClientQuotas Components.Match empty`, `NONE`, `INVALID_REQUEST`, "no user has an empty name"},
	{`ShareGroupHeartbeat MemberEpoch (7|highest)`, `GROUP_ID_NOT_FOUND`, `NONE`, "members are not stored, so a heartbeat that names topics joins with any epoch"},
	{`ShareGroupHeartbeat RackID empty`, `INVALID_REQUEST`, `NONE`, "an empty name is none"},
	{`.*Share.* (GroupID|RackID) long`, `NONE|GROUP_ID_NOT_FOUND|SHARE_SESSION_NOT_FOUND|UNKNOWN_TOPIC_OR_PARTITION`, `INVALID_REQUEST|GROUP_ID_NOT_FOUND`, "at most 255 bytes"},
	{`.*Share.* GroupIDs? empty( name)?`, `INVALID_GROUP_ID|SHARE_SESSION_NOT_FOUND`, `INVALID_REQUEST|GROUP_ID_NOT_FOUND`, "no share group has an empty name"},
	{`ShareFetch GroupID (unknown|illegal)`, `NONE`, `UNKNOWN_TOPIC_OR_PARTITION`, "the group has no state in the partition"},
	{`ShareFetch MaxWaitMillis highest`, `NONE`, `nothing`, "a share fetch waits for one record, even if MinBytes is 0"},
	{`AlterShareGroupOffsets Topics.Partitions.StartOffset (-5|lowest)`, `NONE`, `OFFSET_OUT_OF_RANGE`, "a queue cannot start at a negative offset"},
}

func (d difference) covers(request, kafka, stela string) bool {
	if d.stela == ".*" && (stela == "nothing" || stela == "by closing the connection" || stela == "UNKNOWN_SERVER_ERROR") {
		return false
	}
	whole := func(pattern, text string) bool { return regexp.MustCompile("^(" + pattern + ")$").MatchString(text) }
	return whole(d.request, request) && whole(d.kafka, kafka) && whole(d.stela, stela)
}

// alwaysRefused are APIs that refuse even correct requests of these tests: there is nothing to log in to, to move or to elect, and no such user.
// A share session ends with its connection, so ShareAcknowledge finds none.
var alwaysRefused = map[kmsg.Key]bool{
	kmsg.SASLHandshake: true, kmsg.SASLAuthenticate: true, kmsg.AlterReplicaLogDirs: true, kmsg.ElectLeaders: true, kmsg.DescribeUserSCRAMCredentials: true,
	kmsg.CreateDelegationToken: true, kmsg.RenewDelegationToken: true, kmsg.ExpireDelegationToken: true, kmsg.DescribeDelegationToken: true,
	kmsg.ShareAcknowledge: true,
}
