package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// Errors of requests that this package rejects without asking the broker.
var (
	errReplicaOnly          = errors.New("replicas do not use this protocol: the replica id of a fetch must be -1")
	errEmptyTransaction     = errors.New("a transactional id must not be empty, and a producer has an id and an epoch or neither")
	errTransactionalStreams = errors.New("the topic has streams, whose versions have no gaps: write to it without transactions")
	errNotAttempted         = errors.New("another partition of the request is refused, so this one was not added")
	errShareCoordinator     = errors.New("there are no share coordinators: the leader of each partition keeps its state")
	errResourceType         = errors.New("configs of this resource type are not supported")
	errOtherBroker          = errors.New("only the broker itself returns its configs")
	errListedType           = errors.New("there are no configs of this type")
	errCursor               = errors.New("the cursor must name one of the topics, and a partition")
	errControllers          = errors.New("there are no separate controllers: ask for endpoint type 1")
	errNoSession            = errors.New("this connection has no fetch session with this id")
	errSessionEpoch         = errors.New("unexpected epoch of the fetch session")
	errSessionTopicIDs      = errors.New("a fetch session names its topics either by name or by id")
	errOtherTopicID         = errors.New("the topic has another id: it was deleted and created again")
	errOneBatch             = errors.New("a partition of a produce request must hold exactly one record batch of format 2")
	errAcks                 = errors.New("acks must be -1, 0 or 1")
	errMechanism            = errors.New("this SASL mechanism is not enabled")
	errNotAuthenticating    = errors.New("no SASL handshake has succeeded")
	errSoftwareName         = errors.New("client software name or version has invalid characters")
	errEndpointType         = errors.New("unknown type of endpoint")
	errCoordinatorType      = errors.New("unknown type of coordinator")
	errNameOrID             = errors.New("a topic is identified by either its name or its id")
	errTimestampKind        = errors.New("unknown special timestamp")
	errAuthentication       = access.ErrAuthentication
	errTopicAccess          = errors.New("not authorized to access the topic")
	errGroupAccess          = errors.New("not authorized to access the group")
	errClusterAccess        = errors.New("not authorized to do this to the cluster; users and ACLs can be changed without logging in only from a node's own machine")
	errTransactionAccess    = errors.New("not authorized to use the transactional id")
)

// kafkaCodes maps errors to Kafka's error codes. The first row that errors.Is finds counts.
var kafkaCodes = []struct {
	err  error
	code *kerr.Error
}{
	// First, because an error with an unknown outcome may wrap one that says that nothing was done.
	{apierr.ErrTimedOut, kerr.RequestTimedOut},
	// Early, because conflicts are common.
	{apierr.ErrVersionConflict, kerr.InvalidRecord},

	{broker.ErrOffsetNotAvailable, kerr.OffsetNotAvailable},
	{errReplicaOnly, kerr.ClusterAuthorizationFailed},
	{errEmptyTransaction, kerr.InvalidRequest},
	{errTransactionalStreams, kerr.PolicyViolation},
	{errNotAttempted, kerr.OperationNotAttempted},
	{errShareCoordinator, kerr.UnsupportedVersion},
	{errNoShareSession, kerr.ShareSessionNotFound},
	{errShareSessionEpoch, kerr.InvalidShareSessionEpoch},
	{errShareSessionLimit, kerr.ShareSessionLimitReached},
	{errResourceType, kerr.InvalidRequest},
	{errOtherBroker, kerr.InvalidRequest},
	{errListedType, kerr.UnsupportedVersion},
	{errCursor, kerr.InvalidRequest},
	{errNoQuorum, kerr.UnknownTopicOrPartition},
	{errElectionType, kerr.InvalidRequest},
	{errElectionNotNeeded, kerr.ElectionNotNeeded},
	{errPreferredLeader, kerr.PreferredLeaderNotAvailable},
	{errNoEligibleLeader, kerr.EligibleLeadersNotAvailable},
	{errNoLogDir, kerr.LogDirNotFound},
	{errNoReplica, kerr.ReplicaNotAvailable},
	{errNoReassignment, kerr.NoReassignmentInProgress},
	{errFeatureUpdate, kerr.InvalidUpdateVersion},
	{errControllers, kerr.MismatchedEndpointType},
	{errEndpointType, kerr.UnsupportedEndpointType},
	{errCoordinatorType, kerr.InvalidRequest},
	{errNoSession, kerr.FetchSessionIDNotFound},
	{errSessionEpoch, kerr.InvalidFetchSessionEpoch},
	{errSessionTopicIDs, kerr.FetchSessionTopicIDError},
	{errOtherTopicID, kerr.InconsistentTopicID},
	{errOneBatch, kerr.InvalidRecord},
	{errAcks, kerr.InvalidRequiredAcks},
	{errMechanism, kerr.UnsupportedSaslMechanism},
	{errNotAuthenticating, kerr.IllegalSaslState},
	{errAuthentication, kerr.SaslAuthenticationFailed},
	{access.ErrRevoked, kerr.DelegationTokenRequestNotAllowed},
	{access.ErrProviderUnavailable, kerr.BrokerNotAvailable},
	{errTokensNotAllowed, kerr.DelegationTokenRequestNotAllowed},
	{errNoToken, kerr.DelegationTokenNotFound},
	{errTokenOwner, kerr.DelegationTokenOwnerMismatch},
	{errTokenAccess, kerr.DelegationTokenAuthorizationFailed},
	{errTokenExpired, kerr.DelegationTokenExpired},
	{errPrincipalType, kerr.InvalidPrincipalType},
	{errNoCredential, kerr.ResourceNotFound},
	{errDuplicateCredential, kerr.DuplicateResource},
	{errCredential, kerr.UnacceptableCredential},
	{access.ErrInvalid, kerr.InvalidRequest},
	{errTopicAccess, kerr.TopicAuthorizationFailed},
	{access.ErrDenied, kerr.TopicAuthorizationFailed}, // from package queue, which checks only topics
	{errGroupAccess, kerr.GroupAuthorizationFailed},
	{errClusterAccess, kerr.ClusterAuthorizationFailed},
	{errTransactionAccess, kerr.TransactionalIDAuthorizationFailed},
	{errMutationQuota, kerr.ThrottlingQuotaExceeded},
	{errSoftwareName, kerr.InvalidRequest},
	{errNameOrID, kerr.InvalidRequest},
	{errTimestampKind, kerr.UnsupportedVersion},

	{apierr.ErrUnknownTopicOrPartition, kerr.UnknownTopicOrPartition},
	{apierr.ErrNotLeader, kerr.NotLeaderForPartition},
	{apierr.ErrLeaderNotAvailable, kerr.LeaderNotAvailable},
	{apierr.ErrOffsetOutOfRange, kerr.OffsetOutOfRange},
	{apierr.ErrMessageTooLarge, kerr.MessageTooLarge},
	{apierr.ErrCorruptMessage, kerr.CorruptMessage},
	{apierr.ErrInvalidRecord, kerr.InvalidRecord},
	{apierr.ErrInvalidTimestamp, kerr.InvalidTimestamp},
	{apierr.ErrUnsupportedCompression, kerr.UnsupportedCompressionType},
	{apierr.ErrInvalidTransaction, kerr.InvalidTxnState},
	{apierr.ErrTransactionAbortable, kerr.TransactionAbortable},
	{apierr.ErrConcurrentTransactions, kerr.ConcurrentTransactions},
	{apierr.ErrProducerFenced, kerr.ProducerFenced},
	{apierr.ErrInvalidProducerIDMapping, kerr.InvalidProducerIDMapping},
	{apierr.ErrInvalidTransactionTimeout, kerr.InvalidTransactionTimeout},
	{apierr.ErrTransactionalIDNotFound, kerr.TransactionalIDNotFound},
	{apierr.ErrOutOfOrderSequence, kerr.OutOfOrderSequenceNumber},
	{apierr.ErrInvalidProducerEpoch, kerr.InvalidProducerEpoch},
	{apierr.ErrFencedLeaderEpoch, kerr.FencedLeaderEpoch},
	{apierr.ErrUnknownLeaderEpoch, kerr.UnknownLeaderEpoch},
	{apierr.ErrNotCoordinator, kerr.NotCoordinator},
	{apierr.ErrCoordinatorLoading, kerr.CoordinatorLoadInProgress},
	{apierr.ErrCoordinatorNotAvailable, kerr.CoordinatorNotAvailable},
	{apierr.ErrNotController, kerr.NotController},
	{apierr.ErrPolicyViolation, kerr.PolicyViolation},
	{apierr.ErrInvalidRequest, kerr.InvalidRequest},
	{apierr.ErrNotEventStore, kerr.PolicyViolation},
	{apierr.ErrUnsupported, kerr.UnsupportedVersion},
	{apierr.ErrLoading, kerr.KafkaStorageError},
	{apierr.ErrStorage, kerr.KafkaStorageError},
	{apierr.ErrShuttingDown, kerr.NotController},
	{apierr.ErrNotEnoughReplicas, kerr.NotEnoughReplicas},
	{apierr.ErrNotEnoughReplicasAfterAppend, kerr.NotEnoughReplicasAfterAppend},

	{meta.ErrTopicExists, kerr.TopicAlreadyExists},
	{meta.ErrInvalidTopic, kerr.InvalidTopicException},
	{meta.ErrInvalidPartitions, kerr.InvalidPartitions},
	{meta.ErrInvalidReplicationFactor, kerr.InvalidReplicationFactor},
	{meta.ErrInvalidReplicaAssignment, kerr.InvalidReplicaAssignment},
	{meta.ErrInvalidConfig, kerr.InvalidConfig},
	{meta.ErrInvalidRequest, kerr.InvalidRequest},
	{meta.ErrPolicyViolation, kerr.PolicyViolation},
	{meta.ErrNewerRelease, kerr.UnknownServerError},
	{meta.ErrUnknownTopic, kerr.UnknownTopicOrPartition},
	{meta.ErrUnknownTopicID, kerr.UnknownTopicID},
	{meta.ErrDeletionDisabled, kerr.TopicDeletionDisabled},
	{meta.ErrUnknownBroker, kerr.InvalidRequest},

	{group.ErrUnknownMember, kerr.UnknownMemberID},
	{group.ErrIllegalGeneration, kerr.IllegalGeneration},
	{group.ErrInconsistentProtocol, kerr.InconsistentGroupProtocol},
	{group.ErrInvalidGroupID, kerr.InvalidGroupID},
	{group.ErrInvalidSessionTimeout, kerr.InvalidSessionTimeout},
	{group.ErrRebalanceInProgress, kerr.RebalanceInProgress},
	{group.ErrMemberIDRequired, kerr.MemberIDRequired},
	{group.ErrGroupMaxSize, kerr.GroupMaxSizeReached},
	{group.ErrFencedInstance, kerr.FencedInstanceID},
	{group.ErrGroupNotFound, kerr.GroupIDNotFound},
	{group.ErrNonEmptyGroup, kerr.NonEmptyGroup},
	{group.ErrSubscribedToTopic, kerr.GroupSubscribedToTopic},
	{group.ErrOffsetMetadataTooLarge, kerr.OffsetMetadataTooLarge},
	{group.ErrUnstableOffset, kerr.UnstableOffsetCommit},
	{group.ErrTooManyGroups, kerr.CoordinatorLoadInProgress}, // all clients retry after this code; some fail on any other
	{group.ErrGroupTooLarge, kerr.UnknownServerError},
	{group.ErrOffsetsMoved, kerr.InvalidRequest},
	{group.ErrDisplayOnly, kerr.PolicyViolation},
	{group.ErrInvalidHeartbeat, kerr.InvalidRequest},
	{group.ErrNameTooLong, kerr.InvalidRequest},
	{group.ErrFencedEpoch, kerr.FencedMemberEpoch},
	{group.ErrUnreleasedInstance, kerr.UnreleasedInstanceID},
	{group.ErrUnsupportedAssignor, kerr.UnsupportedAssignor},
	{group.ErrStaleEpoch, kerr.StaleMemberEpoch},
	{group.ErrInvalidExpression, kerr.InvalidRegularExpression},
	{group.ErrNotReady, kerr.CoordinatorLoadInProgress},
	{group.ErrLeadershipLost, kerr.NotCoordinator},
	{group.ErrShareGroup, kerr.GroupIDNotFound},

	{queue.ErrConsumerGroup, kerr.GroupIDNotFound},
	{delivery.ErrNotHeld, kerr.InvalidRecordState},
	{delivery.ErrNoRenewal, kerr.InvalidRecordState},

	{record.ErrTooLarge, kerr.MessageTooLarge},
	{record.ErrCorrupt, kerr.CorruptMessage},

	// The connection was closed or the request timed out: its outcome is unknown.
	{context.Canceled, kerr.RequestTimedOut},
	{context.DeadlineExceeded, kerr.RequestTimedOut},
}

// internalTopic is the error of a change to an internal topic, with the code that Kafka returns.
func internalTopic(name string) error {
	return fmt.Errorf("topic %s is internal, clients can only read it: %w", name, meta.ErrInvalidTopic)
}

// errorCode returns the code for err: 0 for nil, UNKNOWN_SERVER_ERROR when the table has none.
func errorCode(err error) int16 {
	if err == nil {
		return 0
	}
	for i := range kafkaCodes {
		if errors.Is(err, kafkaCodes[i].err) {
			return kafkaCodes[i].code.Code
		}
	}
	return kerr.UnknownServerError.Code
}

// groupErrorCode is errorCode for requests of group members. Like Kafka, it returns coordinator codes in
// place of partition codes, which members do not handle.
func groupErrorCode(err error) int16 {
	switch code := errorCode(err); code {
	case kerr.RequestTimedOut.Code, kerr.LeaderNotAvailable.Code:
		return kerr.CoordinatorNotAvailable.Code
	case kerr.NotLeaderForPartition.Code, kerr.KafkaStorageError.Code, kerr.NotController.Code:
		return kerr.NotCoordinator.Code
	default:
		return code
	}
}

// The functions below choose the code for one kind of request. A consumer fails on a code that Kafka's
// brokers never return for the request, and old clients stay in use for years, so each function returns what
// Kafka's brokers return.

// joinGroupErrorCode is for JoinGroup, whose clients do not know GROUP_ID_NOT_FOUND.
func joinGroupErrorCode(err error) int16 {
	if errors.Is(err, group.ErrShareGroup) {
		return kerr.InconsistentGroupProtocol.Code
	}
	return groupErrorCode(err)
}

// syncGroupErrorCode is for SyncGroup: a coordinator that is loading has lost the rebalance, so members must
// rejoin.
func syncGroupErrorCode(err error) int16 {
	if code := groupErrorCode(err); code != kerr.CoordinatorLoadInProgress.Code {
		return code
	}
	return kerr.RebalanceInProgress.Code
}

// heartbeatErrorCode is for Heartbeat: while the coordinator is loading, members stay in the group.
func heartbeatErrorCode(err error) int16 {
	if code := groupErrorCode(err); code != kerr.CoordinatorLoadInProgress.Code {
		return code
	}
	return 0
}

// offsetFetchErrorCode is for OffsetFetch, for which Java consumers before 3.9 do not handle
// COORDINATOR_NOT_AVAILABLE.
func offsetFetchErrorCode(err error) int16 {
	if code := groupErrorCode(err); code != kerr.CoordinatorNotAvailable.Code {
		return code
	}
	return kerr.NotCoordinator.Code
}

// offsetCommitErrorCode is for OffsetCommit.
func offsetCommitErrorCode(err error) int16 {
	if errors.Is(err, group.ErrGroupTooLarge) {
		return kerr.InvalidCommitOffsetSize.Code
	}
	return groupErrorCode(err)
}

// transactionErrorCode is for requests about transactions. Clients that do not know PRODUCER_FENCED get INVALID_PRODUCER_EPOCH.
func transactionErrorCode(err error, knowsFenced bool) int16 {
	if code := groupErrorCode(err); knowsFenced || code != kerr.ProducerFenced.Code {
		return code
	}
	return kerr.InvalidProducerEpoch.Code
}

// transactionCode is recordCode with the code of transactionErrorCode.
func (r *request) transactionCode(err error, knowsFenced bool) int16 {
	return r.recordCode(err, transactionErrorCode(err, knowsFenced))
}

// txnOffsetCommitErrorCode is for TxnOffsetCommit, whose clients know TRANSACTION_ABORTABLE from version 4 on.
func txnOffsetCommitErrorCode(err error, version int16) int16 {
	const abortableVersion = 4
	switch code := offsetCommitErrorCode(err); {
	case code == kerr.TransactionAbortable.Code && version < abortableVersion:
		return kerr.InvalidTxnState.Code
	case code == kerr.ProducerFenced.Code:
		return kerr.InvalidProducerEpoch.Code
	case code == kerr.StaleMemberEpoch.Code: // which producers do not know
		return kerr.IllegalGeneration.Code
	default:
		return code
	}
}

// produceErrorCode is for Produce. A producer in a transaction knows no errors of coordinators, and TRANSACTION_ABORTABLE from version 11 on.
func produceErrorCode(err error, version int16) int16 {
	const abortableVersion = 11
	switch code := partitionErrorCode(err); code {
	case kerr.NotCoordinator.Code, kerr.CoordinatorNotAvailable.Code, kerr.CoordinatorLoadInProgress.Code, kerr.ConcurrentTransactions.Code:
		return kerr.NotEnoughReplicas.Code // which producers retry until it works
	case kerr.ProducerFenced.Code:
		return kerr.InvalidProducerEpoch.Code
	case kerr.TransactionAbortable.Code:
		if version < abortableVersion {
			return kerr.InvalidTxnState.Code
		}
		return code
	default:
		return code
	}
}

// partitionErrorCode is for requests to a partition's leader: Produce, Fetch, ListOffsets and
// OffsetForLeaderEpoch. A node that does not know the partition's leader, or is shutting down, tells the
// client to find the leader.
func partitionErrorCode(err error) int16 {
	switch code := errorCode(err); code {
	case kerr.LeaderNotAvailable.Code, kerr.NotController.Code:
		return kerr.NotLeaderForPartition.Code
	default:
		return code
	}
}
