package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// The keys with special handling: Produce is decoded while it is read, Fetch has a decoder of its own and is
// answered without copying the batches, and ApiVersions is answered in any version.
const (
	keyProduce     = 0
	keyFetch       = 1
	keyMetadata    = 3
	keyJoinGroup   = 11
	keySyncGroup   = 14
	keyAPIVersions = 18
)

// An api is one API key that is served.
type api struct {
	key        int16
	name       string // in the metrics
	min, max   int16  // the versions that ApiVersions reports
	flexible   int16  // the first flexible version
	allowLarge bool   // may be as large as Limits.RequestBytes
	schema     []schemaField
	handle     handler
	byID       topicsByID // of requests that may name topics by id; nil if the handler does that itself
	// altersAccess: it decides who may do what once authentication is on, and so has its guard while that is off.
	altersAccess bool
	guard        guard                 // of Produce and Fetch: see topicAccess
	metrics      *metrics.KafkaRequest // set by newAPIs
}

// A handler returns the response to a request, or nil to close the connection without one.
type handler func(*request, kmsg.Request) kmsg.Response

// apiTable lists the API keys that are served. The minimum of Produce is 0, though versions below 3 are
// rejected: librdkafka before 2.11.1 does not compress otherwise (KAFKA-18659).
//
// kafka-python infers a release of Kafka from the newest version of a few keys. If its api_version is lower, it
// sends the versions of that release, whatever ApiVersions reports, so a new version here may require others.
var apiTable = []api{
	{key: 0, name: "produce", min: 0, max: 12, flexible: 9},
	{key: 1, name: "fetch", min: 4, max: 17, flexible: 12},
	{key: 2, name: "list_offsets", min: 1, max: 11, flexible: 6, schema: listOffsetsSchema(), handle: typedHandler(listOffsets), guard: typedGuard(guardListOffsets)},
	{key: 3, name: "metadata", min: 0, max: 13, flexible: 9, schema: metadataSchema(), handle: typedHandler(metadata), guard: typedGuard(guardMetadata)},
	{key: 8, name: "offset_commit", min: 2, max: 10, flexible: 8, schema: offsetCommitSchema(), byID: typedTopicsByID(offsetCommitByID), handle: typedHandler(offsetCommit), guard: typedGuard(guardOffsetCommit)},
	{key: 9, name: "offset_fetch", min: 1, max: 10, flexible: 6, schema: offsetFetchSchema(), byID: typedTopicsByID(offsetFetchByID), handle: typedHandler(offsetFetch), guard: typedGuard(guardOffsetFetch)},
	{key: 10, name: "find_coordinator", min: 0, max: 6, flexible: 3, schema: findCoordinatorSchema(), handle: typedHandler(findCoordinator), guard: typedGuard(guardFindCoordinator)},
	{key: 11, name: "join_group", min: 0, max: 9, flexible: 6, schema: joinGroupSchema(), handle: typedHandler(joinGroup), guard: typedGuard(guardJoinGroup)},
	{key: 12, name: "heartbeat", min: 0, max: 4, flexible: 4, schema: heartbeatSchema(), handle: typedHandler(heartbeat), guard: typedGuard(guardHeartbeat)},
	{key: 13, name: "leave_group", min: 0, max: 5, flexible: 4, schema: leaveGroupSchema(), handle: typedHandler(leaveGroup), guard: typedGuard(guardLeaveGroup)},
	{key: 14, name: "sync_group", min: 0, max: 5, flexible: 4, schema: syncGroupSchema(), handle: typedHandler(syncGroup), guard: typedGuard(guardSyncGroup)},
	{key: 15, name: "describe_groups", min: 0, max: 6, flexible: 5, schema: describeGroupsSchema(), handle: typedHandler(describeGroups), guard: typedGuard(guardDescribeGroups)},
	{key: 16, name: "list_groups", min: 0, max: 5, flexible: 3, schema: listGroupsSchema(), handle: typedHandler(listGroups), guard: typedGuard(guardListGroups)},
	{key: 17, name: "sasl_handshake", min: 0, max: 1, flexible: noVersion, schema: saslHandshakeSchema(), handle: typedHandler(saslHandshake), guard: unguarded},
	{key: 18, name: "api_versions", min: 0, max: 4, flexible: 3, schema: apiVersionsSchema(), handle: typedHandler(apiVersions), guard: unguarded},
	{key: 19, name: "create_topics", min: 2, max: 7, flexible: 5, allowLarge: true, schema: createTopicsSchema(), handle: typedHandler(createTopicsInQuota), guard: typedGuard(guardCreateTopics)},
	{key: 20, name: "delete_topics", min: 1, max: 6, flexible: 4, schema: deleteTopicsSchema(), handle: typedHandler(deleteTopicsInQuota), guard: typedGuard(guardDeleteTopics)},
	{key: 21, name: "delete_records", min: 0, max: 2, flexible: 2, schema: deleteRecordsSchema(), handle: typedHandler(deleteRecords), guard: typedGuard(guardDeleteRecords)},
	{key: 22, name: "init_producer_id", min: 0, max: 5, flexible: 2, schema: initProducerIDSchema(), handle: typedHandler(initProducerID), guard: typedGuard(guardInitProducerID)},
	{key: 23, name: "offset_for_leader_epoch", min: 2, max: 4, flexible: 4, schema: offsetForLeaderEpochSchema(), handle: typedHandler(offsetForLeaderEpoch), guard: typedGuard(guardOffsetForLeaderEpoch)},
	{key: 24, name: "add_partitions_to_txn", min: 0, max: 3, flexible: 3, schema: addPartitionsToTxnSchema(), handle: typedHandler(addPartitionsToTxn), guard: typedGuard(guardAddPartitionsToTxn)},
	{key: 25, name: "add_offsets_to_txn", min: 0, max: 4, flexible: 3, schema: addOffsetsToTxnSchema(), handle: typedHandler(addOffsetsToTxn), guard: typedGuard(guardAddOffsetsToTxn)},
	{key: 26, name: "end_txn", min: 0, max: 5, flexible: 3, schema: endTxnSchema(), handle: typedHandler(endTxn), guard: typedGuard(guardEndTxn)},
	{key: 27, name: "write_txn_markers", min: 1, max: 2, flexible: 1, schema: writeTxnMarkersSchema(), handle: typedHandler(writeTxnMarkers), guard: typedGuard(guardWriteTxnMarkers)},
	{key: 28, name: "txn_offset_commit", min: 0, max: 5, flexible: 3, schema: txnOffsetCommitSchema(), handle: typedHandler(txnOffsetCommit), guard: typedGuard(guardTxnOffsetCommit)},
	{key: 29, name: "describe_acls", min: 1, max: 3, flexible: 2, schema: describeACLsSchema(), handle: typedHandler(describeACLs), guard: typedGuard(guardDescribeACLs)},
	{key: 30, name: "create_acls", min: 1, max: 3, flexible: 2, schema: createACLsSchema(), handle: typedHandler(createACLs), altersAccess: true, guard: typedGuard(guardCreateACLs)},
	{key: 31, name: "delete_acls", min: 1, max: 3, flexible: 2, schema: deleteACLsSchema(), handle: typedHandler(deleteACLs), altersAccess: true, guard: typedGuard(guardDeleteACLs)},
	{key: 32, name: "describe_configs", min: 1, max: 4, flexible: 4, schema: describeConfigsSchema(), handle: typedHandler(describeConfigs), guard: typedGuard(guardDescribeConfigs)},
	{key: 33, name: "alter_configs", min: 0, max: 2, flexible: 2, allowLarge: true, schema: alterConfigsSchema(), handle: typedHandler(alterConfigs), guard: typedGuard(guardAlterConfigs)},
	{key: 34, name: "alter_replica_log_dirs", min: 1, max: 2, flexible: 2, schema: alterReplicaLogDirsSchema(), handle: typedHandler(alterReplicaLogDirs), guard: typedGuard(guardAlterReplicaLogDirs)},
	{key: 35, name: "describe_log_dirs", min: 1, max: 5, flexible: 2, schema: describeLogDirsSchema(), handle: typedHandler(describeLogDirs), guard: typedGuard(guardDescribeLogDirs)},
	{key: 36, name: "sasl_authenticate", min: 0, max: 2, flexible: 2, schema: saslAuthenticateSchema(), handle: typedHandler(saslAuthenticate), guard: unguarded},
	{key: 37, name: "create_partitions", min: 0, max: 3, flexible: 2, schema: createPartitionsSchema(), handle: typedHandler(createPartitionsInQuota), guard: typedGuard(guardCreatePartitions)},
	{key: 38, name: "create_delegation_token", min: 1, max: 3, flexible: 2, schema: createTokenSchema(), handle: typedHandler(createToken), guard: typedGuard(guardCreateToken)},
	{key: 39, name: "renew_delegation_token", min: 1, max: 2, flexible: 2, schema: changeTokenSchema(), handle: typedHandler(renewToken), guard: unguarded},
	{key: 40, name: "expire_delegation_token", min: 1, max: 2, flexible: 2, schema: changeTokenSchema(), handle: typedHandler(expireToken), guard: unguarded},
	{key: 41, name: "describe_delegation_token", min: 1, max: 3, flexible: 2, schema: describeTokensSchema(), handle: typedHandler(describeTokens), guard: typedGuard(guardDescribeTokens)},
	{key: 42, name: "delete_groups", min: 0, max: 3, flexible: 2, schema: deleteGroupsSchema(), handle: typedHandler(deleteGroups), guard: typedGuard(guardDeleteGroups)},
	{key: 43, name: "elect_leaders", min: 0, max: 2, flexible: 2, schema: electLeadersSchema(), handle: typedHandler(electLeaders), guard: typedGuard(guardElectLeaders)},
	{key: 44, name: "incremental_alter_configs", min: 0, max: 1, flexible: 1, allowLarge: true, schema: incrementalAlterConfigsSchema(), handle: typedHandler(incrementalAlterConfigs), guard: typedGuard(guardIncrementalAlterConfigs)},
	{key: 45, name: "alter_partition_reassignments", min: 0, max: 1, flexible: 0, schema: alterPartitionReassignmentsSchema(), handle: typedHandler(alterPartitionReassignments), guard: typedGuard(guardAlterPartitionReassignments)},
	{key: 46, name: "list_partition_reassignments", min: 0, max: 0, flexible: 0, schema: listPartitionReassignmentsSchema(), handle: typedHandler(listPartitionReassignments), guard: typedGuard(guardListPartitionReassignments)},
	{key: 47, name: "offset_delete", min: 0, max: 0, flexible: noVersion, schema: offsetDeleteSchema(), handle: typedHandler(offsetDelete), guard: typedGuard(guardOffsetDelete)},
	{key: 48, name: "describe_client_quotas", min: 0, max: 1, flexible: 1, schema: describeClientQuotasSchema(), handle: typedHandler(describeClientQuotas), guard: typedGuard(guardDescribeClientQuotas)},
	{key: 49, name: "alter_client_quotas", min: 0, max: 1, flexible: 1, schema: alterClientQuotasSchema(), handle: typedHandler(alterClientQuotas), guard: typedGuard(guardAlterClientQuotas)},
	{key: 50, name: "describe_user_scram_credentials", min: 0, max: 0, flexible: 0, schema: describeSCRAMSchema(), handle: typedHandler(describeSCRAM), guard: typedGuard(guardDescribeSCRAM)},
	{key: 51, name: "alter_user_scram_credentials", min: 0, max: 0, flexible: 0, schema: alterSCRAMSchema(), handle: typedHandler(alterSCRAM), altersAccess: true, guard: typedGuard(guardAlterSCRAM)},
	{key: 55, name: "describe_quorum", min: 0, max: 2, flexible: 0, schema: describeQuorumSchema(), handle: typedHandler(describeQuorum), guard: typedGuard(guardDescribeQuorum)},
	{key: 57, name: "update_features", min: 0, max: 2, flexible: 0, schema: updateFeaturesSchema(), handle: typedHandler(updateFeatures), guard: typedGuard(guardUpdateFeatures)},
	{key: 60, name: "describe_cluster", min: 0, max: 2, flexible: 0, schema: describeClusterSchema(), handle: typedHandler(describeCluster), guard: typedGuard(guardDescribeCluster)},
	{key: 61, name: "describe_producers", min: 0, max: 0, flexible: 0, schema: describeProducersSchema(), handle: typedHandler(describeProducers), guard: typedGuard(guardDescribeProducers)},
	{key: 65, name: "describe_transactions", min: 0, max: 0, flexible: 0, schema: describeTransactionsSchema(), handle: typedHandler(describeTransactions), guard: typedGuard(guardDescribeTransactions)},
	{key: 66, name: "list_transactions", min: 0, max: 2, flexible: 0, schema: listTransactionsSchema(), handle: typedHandler(listTransactions), guard: typedGuard(guardListTransactions)},
	{key: 68, name: "consumer_group_heartbeat", min: 0, max: 1, flexible: 0, schema: consumerGroupHeartbeatSchema(), handle: typedHandler(consumerGroupHeartbeat), guard: typedGuard(guardConsumerGroupHeartbeat)},
	{key: 69, name: "consumer_group_describe", min: 0, max: 1, flexible: 0, schema: consumerGroupDescribeSchema(), handle: typedHandler(consumerGroupDescribe), guard: typedGuard(guardConsumerGroupDescribe)},
	{key: 74, name: "list_config_resources", min: 0, max: 1, flexible: 0, schema: listConfigResourcesSchema(), handle: typedHandler(listConfigResources), guard: typedGuard(guardListConfigResources)},
	{key: 75, name: "describe_topic_partitions", min: 0, max: 0, flexible: 0, schema: describeTopicPartitionsSchema(), handle: typedHandler(describeTopicPartitions), guard: typedGuard(guardDescribeTopicPartitions)},
	{key: 76, name: "share_group_heartbeat", min: 1, max: 1, flexible: 0, schema: shareGroupHeartbeatSchema(), handle: typedHandler(shareGroupHeartbeat), guard: typedGuard(guardShareGroupHeartbeat)},
	{key: 77, name: "share_group_describe", min: 1, max: 1, flexible: 0, schema: consumerGroupDescribeSchema(), handle: typedHandler(shareGroupDescribe), guard: typedGuard(guardShareGroupDescribe)},
	{key: 78, name: "share_fetch", min: 1, max: 2, flexible: 0, schema: shareFetchSchema()},
	{key: 79, name: "share_acknowledge", min: 1, max: 2, flexible: 0, schema: shareAcknowledgeSchema(), handle: typedHandler(shareAcknowledge), guard: unguarded},
	{key: 90, name: "describe_share_group_offsets", min: 0, max: 1, flexible: 0, schema: describeShareOffsetsSchema(), handle: typedHandler(describeShareOffsets), guard: typedGuard(guardDescribeShareOffsets)},
	{key: 91, name: "alter_share_group_offsets", min: 0, max: 0, flexible: 0, schema: alterShareOffsetsSchema(), handle: typedHandler(alterShareOffsets), guard: typedGuard(guardAlterShareOffsets)},
	{key: 92, name: "delete_share_group_offsets", min: 0, max: 0, flexible: 0, schema: deleteShareOffsetsSchema(), handle: typedHandler(deleteShareOffsets), guard: typedGuard(guardDeleteShareOffsets)},
}

// typedHandler turns a function that takes its own request type into a handler.
func typedHandler[T kmsg.Request](handle func(*request, T) kmsg.Response) handler {
	return func(r *request, in kmsg.Request) kmsg.Response { return handle(r, in.(T)) }
}

// newAPIs returns apiTable with its metrics registered.
func newAPIs(m *metrics.Kafka) []api {
	apis := append([]api(nil), apiTable...)
	for i := range apis {
		apis[i].metrics = m.Request(apis[i].name)
	}
	return apis
}

// apiByKey returns the api of a key, or nil when it is not served.
func (s *Server) apiByKey(key int16) *api {
	for i := range s.apis {
		if s.apis[i].key == key {
			return &s.apis[i]
		}
	}
	return nil
}

// supports reports whether a version is served.
func (a *api) supports(version int16) bool {
	if a.key == keyProduce && version < minProduceVersion {
		return false
	}
	return version >= a.min && version <= a.max
}

// A request is the state of a request that is being handled.
type request struct {
	header
	connection     *connection
	rules          *access.Rules   // when the request arrived; nil without access control
	autoCreated    []string        // topics that this Metadata request created
	unchanged      map[any]bool    // the configResources and topicPartitions that were as requested already, or wholeRequest
	token          *access.Token   // that this request is to renew or expire; nil: there is none
	ctx            context.Context // ends with the connection
	failed         bool            // the response has an error code
	body           []byte          // nil once it is decoded
	reserved       int64           // bytes of Server.requestMemory
	responseMemory responseMemory
	closeAfter     error     // if not nil, why the connection ends after the answer
	quota          *quotaUse // nil without quotas
}

func (r *request) broker() *broker.Broker { return r.connection.server.config.Broker }

// reserve changes how much of Server.requestMemory the request holds. It waits when more is needed than is
// free.
func (r *request) reserve(bytes int64) error {
	s := r.connection.server
	if more := bytes - r.reserved; more > 0 {
		if err := s.requestMemory.Acquire(r.ctx, more, s.limits.Wait); err != nil {
			return err
		}
	} else {
		s.requestMemory.Release(-more)
	}
	r.reserved = bytes
	return nil
}

// release returns what the request holds of Server.requestMemory. A handler that will wait for other clients
// calls it after it has dropped the request's body, so that waiting requests take no memory from those that
// can proceed.
func (r *request) release() {
	r.connection.server.requestMemory.Release(r.reserved)
	r.reserved = 0
}

// code returns the error code for err and records whether the request failed.
func (r *request) code(err error) int16 { return r.recordCode(err, errorCode(err)) }

// groupCode is code for requests about consumer groups.
func (r *request) groupCode(err error) int16 { return r.recordCode(err, groupErrorCode(err)) }

func (r *request) recordCode(err error, code int16) int16 {
	if code != 0 {
		r.failed = true
	}
	if code == -1 {
		r.connection.server.clientLog.warn("kafka: request failed with an error that has no error code",
			"request", r.key, "version", r.version, "error", err)
	}
	if errors.Is(err, group.ErrTooManyGroups) { // the members keep retrying and report nothing
		r.connection.server.clientLog.warn("kafka: too many consumer groups; delete some with 'stela group delete'", "request", r.key)
	}
	return code
}

// maxMessageBytes bounds error messages, which may quote what the client sent.
const maxMessageBytes = 1024

// errorMessage returns the message for err, nil for none.
func errorMessage(err error) *string {
	if err == nil {
		return nil
	}
	return new(truncateString(err.Error(), maxMessageBytes))
}

const (
	minTimeout = time.Second
	maxTimeout = 5 * time.Minute
)

// timeout returns a context that ends after the timeout of the request, limited to minTimeout and maxTimeout.
func (r *request) timeout(milliseconds int32) (context.Context, context.CancelFunc) {
	patience := time.Duration(milliseconds) * time.Millisecond
	return context.WithTimeout(r.ctx, min(max(patience, minTimeout), maxTimeout))
}
