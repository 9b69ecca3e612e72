package broker

import (
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// The former names of the errors of apierr.
//
// Deprecated: use those of package apierr.
var (
	ErrUnknownTopicOrPartition      = apierr.ErrUnknownTopicOrPartition
	ErrNotLeader                    = apierr.ErrNotLeader
	ErrLeaderNotAvailable           = apierr.ErrLeaderNotAvailable
	ErrTimedOut                     = apierr.ErrTimedOut
	ErrOffsetOutOfRange             = apierr.ErrOffsetOutOfRange
	ErrMessageTooLarge              = apierr.ErrMessageTooLarge
	ErrCorruptMessage               = apierr.ErrCorruptMessage
	ErrInvalidRecord                = apierr.ErrInvalidRecord
	ErrInvalidTimestamp             = apierr.ErrInvalidTimestamp
	ErrUnsupportedCompression       = apierr.ErrUnsupportedCompression
	ErrInvalidTransaction           = apierr.ErrInvalidTransaction
	ErrTransactionAbortable         = apierr.ErrTransactionAbortable
	ErrConcurrentTransactions       = apierr.ErrConcurrentTransactions
	ErrProducerFenced               = apierr.ErrProducerFenced
	ErrInvalidProducerIDMapping     = apierr.ErrInvalidProducerIDMapping
	ErrInvalidTransactionTimeout    = apierr.ErrInvalidTransactionTimeout
	ErrTransactionalIDNotFound      = apierr.ErrTransactionalIDNotFound
	ErrOutOfOrderSequence           = apierr.ErrOutOfOrderSequence
	ErrInvalidProducerEpoch         = apierr.ErrInvalidProducerEpoch
	ErrFencedLeaderEpoch            = apierr.ErrFencedLeaderEpoch
	ErrUnknownLeaderEpoch           = apierr.ErrUnknownLeaderEpoch
	ErrNotCoordinator               = apierr.ErrNotCoordinator
	ErrCoordinatorLoading           = apierr.ErrCoordinatorLoading
	ErrCoordinatorNotAvailable      = apierr.ErrCoordinatorNotAvailable
	ErrNotController                = apierr.ErrNotController
	ErrPolicyViolation              = apierr.ErrPolicyViolation
	ErrInvalidRequest               = apierr.ErrInvalidRequest
	ErrVersionConflict              = apierr.ErrVersionConflict
	ErrNotEventStore                = apierr.ErrNotEventStore
	ErrUnsupported                  = apierr.ErrUnsupported
	ErrStorage                      = apierr.ErrStorage
	ErrShuttingDown                 = apierr.ErrShuttingDown
	ErrNotEnoughReplicas            = apierr.ErrNotEnoughReplicas
	ErrNotEnoughReplicasAfterAppend = apierr.ErrNotEnoughReplicasAfterAppend
)

// Sentinels returns all errors of apierr.
//
// Deprecated: use [apierr.Sentinels].
func Sentinels() []error { return apierr.Sentinels() }

// A RecordError says which record of a batch was the reason to reject all of it.
//
// Deprecated: use [apierr.RecordError].
type RecordError = apierr.RecordError

// A ConflictError says that an append found its stream at another version than it expected. It wraps ErrVersionConflict.
type ConflictError = streams.ConflictError

// MaxUnseen bounds ConflictError.Unseen.
const MaxUnseen = streams.MaxUnseen

// offsetRange returns an ErrOffsetOutOfRange that names the range.
func offsetRange(offset, start, end record.Offset) error {
	return fmt.Errorf("offset %d out of range %d to %d: %w", offset, start, end, apierr.ErrOffsetOutOfRange)
}
