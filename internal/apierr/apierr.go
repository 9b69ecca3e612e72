// Package apierr holds the reasons for which a node refuses a request, whichever of its parts does.
//
// Each front maps them to the codes of its protocol; the number behind each is Kafka's. Errors that wrap one say
// more, and their text may be shown to clients. A definite outcome and an unknown one are never mixed up: with
// ErrNotLeader nothing was done, with ErrTimedOut nobody knows.
package apierr

import (
	"errors"
	"fmt"
)

// Errors of server/internal/cluster/meta and server/internal/coordination/group reach clients beside these.
var (
	// ErrUnknownTopicOrPartition says that there is no such topic, or it has no such partition (3).
	ErrUnknownTopicOrPartition = errors.New("unknown topic or partition")
	// ErrNotLeader says that this node does not lead the partition and nothing was done (6).
	ErrNotLeader = errors.New("not the leader of the partition")
	// ErrLeaderNotAvailable says that there is no leader at the moment (5).
	ErrLeaderNotAvailable = errors.New("no leader available")
	// ErrTimedOut says that it is not known whether the request took or will take effect (7). A retry is
	// safe for idempotent producers and for events with ids.
	ErrTimedOut = errors.New("timed out, the outcome is unknown")
	// ErrOffsetOutOfRange says that the partition does not hold the offset (1).
	ErrOffsetOutOfRange = errors.New("offset out of range")
	// ErrMessageTooLarge says that a batch exceeds max.message.bytes (10).
	ErrMessageTooLarge = errors.New("message too large")
	// ErrCorruptMessage says that a batch is not what its header claims (2).
	ErrCorruptMessage = errors.New("corrupt message")
	// ErrInvalidRecord says that a record breaks a rule of its topic (87).
	ErrInvalidRecord = errors.New("invalid record")
	// ErrInvalidTimestamp says that a batch's time is too far from the broker's (32).
	ErrInvalidTimestamp = errors.New("invalid timestamp")
	// ErrUnsupportedCompression says that the codec is not known (76).
	ErrUnsupportedCompression = errors.New("unsupported compression type")
	// ErrInvalidTransaction says that a batch belongs to a transaction that was never begun (48).
	ErrInvalidTransaction = errors.New("invalid transaction state")
	// ErrTransactionAbortable says that the producer has to abort its transaction, and can go on afterwards (120).
	ErrTransactionAbortable = errors.New("the transaction has to be aborted")
	// ErrConcurrentTransactions says that the producer's previous transaction is still ending (51).
	ErrConcurrentTransactions = errors.New("the previous transaction is still ending")
	// ErrProducerFenced says that another producer uses the transactional id now (90).
	ErrProducerFenced = errors.New("another producer uses the transactional id")
	// ErrInvalidProducerIDMapping says that the producer id does not belong to the transactional id (49).
	ErrInvalidProducerIDMapping = errors.New("unknown producer of the transactional id")
	// ErrInvalidTransactionTimeout says that the timeout of transactions is above the limit (50).
	ErrInvalidTransactionTimeout = errors.New("invalid transaction timeout")
	// ErrTransactionalIDNotFound says that the transactional id is not known (105).
	ErrTransactionalIDNotFound = errors.New("unknown transactional id")
	// ErrOutOfOrderSequence says that an idempotent producer's batches before this one are missing (45).
	ErrOutOfOrderSequence = errors.New("out of order sequence number")
	// ErrInvalidProducerEpoch says that a newer instance of the producer has written since (47).
	ErrInvalidProducerEpoch = errors.New("invalid producer epoch")
	// ErrFencedLeaderEpoch says that the client knows an older leader than the present one (74).
	ErrFencedLeaderEpoch = errors.New("fenced leader epoch")
	// ErrUnknownLeaderEpoch says that the client knows a newer leader than this node does (75).
	ErrUnknownLeaderEpoch = errors.New("unknown leader epoch")
	// ErrNotCoordinator says that another node coordinates the group (16).
	ErrNotCoordinator = errors.New("not the coordinator of the group")
	// ErrCoordinatorLoading says that this node has just become the coordinator and is not ready (14).
	ErrCoordinatorLoading = errors.New("coordinator is loading")
	// ErrCoordinatorNotAvailable says that the group has no coordinator at the moment (15).
	ErrCoordinatorNotAvailable = errors.New("coordinator not available")
	// ErrNotController says that the metadata's leader could not be reached (41).
	ErrNotController = errors.New("not the controller")
	// ErrPolicyViolation says that the request is not allowed on this kind of topic (44).
	ErrPolicyViolation = errors.New("policy violation")
	// ErrInvalidRequest says that the request contradicts itself (42).
	ErrInvalidRequest = errors.New("invalid request")
	// ErrVersionConflict says that a stream is not at the expected version (87).
	ErrVersionConflict = errors.New("version conflict")
	// ErrNotEventStore says that the topic keeps no streams: eventstore.enable is false (44).
	ErrNotEventStore = errors.New("topic is not an event store")
	// ErrUnsupported says that this release does not do that (35).
	ErrUnsupported = errors.New("not supported")
	// ErrStorage says that the disk did not give back what it should (56).
	ErrStorage = errors.New("storage error")
	// ErrNotEnoughReplicas says that fewer replicas are in sync than min.insync.replicas requires (19, nothing was done).
	ErrNotEnoughReplicas = errors.New("not enough replicas are in sync")
	// ErrNotEnoughReplicasAfterAppend says the same of a batch that is stored on a majority (20).
	ErrNotEnoughReplicasAfterAppend = errors.New("stored, but on fewer replicas than required")
	// ErrShuttingDown says that the node is about to stop (7, nothing was done).
	ErrShuttingDown = errors.New("shutting down")
)

// Sentinels returns all errors of this file; fronts have to map each.
func Sentinels() []error {
	return []error{
		ErrUnknownTopicOrPartition, ErrNotLeader, ErrLeaderNotAvailable, ErrTimedOut, ErrOffsetOutOfRange,
		ErrMessageTooLarge, ErrCorruptMessage, ErrInvalidRecord, ErrInvalidTimestamp, ErrUnsupportedCompression,
		ErrInvalidTransaction, ErrTransactionAbortable, ErrConcurrentTransactions, ErrProducerFenced, ErrInvalidProducerIDMapping,
		ErrInvalidTransactionTimeout, ErrTransactionalIDNotFound, ErrOutOfOrderSequence, ErrInvalidProducerEpoch, ErrFencedLeaderEpoch,
		ErrUnknownLeaderEpoch, ErrNotCoordinator, ErrCoordinatorLoading, ErrCoordinatorNotAvailable,
		ErrNotController, ErrPolicyViolation, ErrInvalidRequest, ErrVersionConflict, ErrNotEventStore,
		ErrUnsupported, ErrStorage, ErrLoading, ErrShuttingDown, ErrNotEnoughReplicas, ErrNotEnoughReplicasAfterAppend,
	}
}

// ErrLoading is the ErrStorage of a request that has not waited for cold records, or not long enough.
// Their download goes on.
var ErrLoading = fmt.Errorf("the records are being loaded from the tier: %w", ErrStorage)

// A RemoteError is an error that another node answered with: its text there, and the sentinel that it wraps.
type RemoteError struct {
	Text     string
	Sentinel error
}

// Error returns the text.
func (e *RemoteError) Error() string { return e.Text }

// Unwrap returns the sentinel.
func (e *RemoteError) Unwrap() error { return e.Sentinel }
