package rpc

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// The first byte of a response is one of these, or a code from errorCodes.
const (
	statusOK        byte = 0 // the result follows
	statusConflict  byte = 1 // the fields of a streams.ConflictError follow
	statusOther     byte = 2 // the text of an error without a code follows
	statusCondition byte = 3 // the offset of a tags.ConditionError follows
)

// errorCodes numbers the errors that keep their identity across nodes. An error that wraps several
// of them is sent as the first one. ErrTimedOut comes first because it promises the least.
var errorCodes = []struct {
	code byte
	err  error
}{
	{12, apierr.ErrTimedOut},
	{10, apierr.ErrUnknownTopicOrPartition},
	{11, apierr.ErrNotLeader},
	{13, apierr.ErrMessageTooLarge},
	{14, apierr.ErrCorruptMessage},
	{15, apierr.ErrInvalidRecord},
	{16, apierr.ErrInvalidTimestamp},
	{17, apierr.ErrPolicyViolation},
	{18, apierr.ErrInvalidRequest},
	{19, apierr.ErrVersionConflict},
	{20, apierr.ErrNotEventStore},
	{35, apierr.ErrLoading},
	{21, apierr.ErrStorage},
	{22, apierr.ErrLeaderNotAvailable},
	{23, apierr.ErrShuttingDown},
	{24, apierr.ErrUnsupportedCompression},
	{25, apierr.ErrNotEnoughReplicas},
	{26, apierr.ErrNotEnoughReplicasAfterAppend},
	{27, apierr.ErrNotCoordinator},
	{28, apierr.ErrCoordinatorNotAvailable},
	{29, apierr.ErrConcurrentTransactions},
	{30, apierr.ErrProducerFenced},
	{31, apierr.ErrInvalidProducerIDMapping},
	{32, apierr.ErrTransactionAbortable},
	{33, apierr.ErrInvalidProducerEpoch},
	{34, apierr.ErrInvalidTransaction},
}

// encodeError returns the response to a call that failed.
func encodeError(err error) []byte {
	if conflict, ok := errors.AsType[*streams.ConflictError](err); ok {
		w := Writer{statusConflict}
		w.Int(int64(conflict.Expected))
		w.Int(conflict.Actual)
		without := len(w)
		if w.Events(conflict.Unseen); len(w)+len(conflict.Key)+binary.MaxVarintLen32 > MaxBytes {
			w = w[:without]
			w.Events(nil)
		}
		if conflict.Key != nil {
			w.Bytes(conflict.Key)
		}
		return w
	}
	if failed, ok := errors.AsType[*tags.ConditionError](err); ok {
		w := Writer{statusCondition}
		w.Int(int64(failed.Offset))
		return w
	}
	for _, known := range errorCodes {
		if errors.Is(err, known.err) {
			return append([]byte{known.code}, err.Error()...)
		}
	}
	return append([]byte{statusOther}, err.Error()...)
}

// decodeError returns the error in a response, or nil if a result follows the first byte. An error
// that this release does not know counts as an unknown outcome.
func decodeError(response []byte) error {
	if len(response) == 0 {
		return fmt.Errorf("empty response from another node: %w", apierr.ErrTimedOut)
	}
	switch response[0] {
	case statusOK:
		return nil
	case statusConflict:
		r := NewReader(response[1:])
		conflict := &streams.ConflictError{Expected: streams.Expected(r.Int()), Actual: r.Int(), Unseen: r.Events()}
		if len(r.Buf) > 0 {
			conflict.Key = r.Bytes()
		}
		if r.Invalid {
			return fmt.Errorf("malformed conflict response: %w", apierr.ErrVersionConflict)
		}
		return conflict
	case statusCondition:
		return &tags.ConditionError{Offset: record.Offset(NewReader(response[1:]).Int())}
	}
	// A ReusedIDError has no code of its own, because the previous release sends and expects this text.
	if reused, ok := streams.ParseReusedID(string(response[1:])); ok {
		return reused
	}
	for _, known := range errorCodes {
		if known.code == response[0] {
			return &apierr.RemoteError{Text: string(response[1:]), Sentinel: known.err}
		}
	}
	return fmt.Errorf("response of another node: %s: %w", response[1:], apierr.ErrTimedOut)
}
