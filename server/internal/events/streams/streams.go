package streams

import (
	"fmt"
	"strconv"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

const (
	// MaxKeyBytes bounds the key of a stream.
	MaxKeyBytes = 4096
	// MaxEventIDBytes bounds the id of an event.
	MaxEventIDBytes = 512
	// MaxUnseen bounds ConflictError.Unseen.
	MaxUnseen = 20
)

// Expected is the version at which an append expects its stream: a version from 0, or one of the constants.
type Expected int64

// What an append may expect other than a version. ExpectNone is the version of an empty stream.
const (
	ExpectNone   Expected = -1 // the stream has no event yet
	ExpectAny    Expected = -2 // whatever is there
	ExpectExists Expected = -4 // the stream has at least one event
)

// Valid reports whether e is a version or one of the constants.
func (e Expected) Valid() bool { return e >= ExpectNone || e == ExpectAny || e == ExpectExists }

// String returns "any", "none", "exists" or the version.
func (e Expected) String() string {
	switch e {
	case ExpectAny:
		return "any"
	case ExpectNone:
		return "none"
	case ExpectExists:
		return "exists"
	}
	return strconv.FormatInt(int64(e), 10)
}

// ParseExpected reads "any", "none", "exists" or a version from 0.
func ParseExpected(text string) (Expected, error) {
	switch text {
	case "any":
		return ExpectAny, nil
	case "none":
		return ExpectNone, nil
	case "exists":
		return ExpectExists, nil
	}
	version, err := strconv.ParseInt(text, 10, 64)
	if err != nil || version < 0 || text[0] == '+' {
		return 0, fmt.Errorf("expected version %q is none of any, none, exists or a number from 0: %w", text, apierr.ErrInvalidRequest)
	}
	return Expected(version), nil
}

// A StoredEvent is one event of a stream as it was stored. Its slices are the caller's.
type StoredEvent struct {
	Version   int64
	Partition int32
	Offset    record.Offset
	Timestamp int64 // milliseconds since 1970
	Headers   []record.Header
	Value     []byte
}

// A ConflictError says that an append found its stream at another version than it expected. It wraps ErrVersionConflict.
type ConflictError struct {
	Key      []byte // of the stream; set only by an atomic append
	Expected Expected
	Actual   int64         // the stream's version, -1 for an empty stream
	Unseen   []StoredEvent // after the expected version, at most MaxUnseen, oldest first
}

// Error tells both versions. An append that expects any version conflicts if only some of its events are stored.
func (e *ConflictError) Error() string {
	if e.Expected == ExpectAny {
		return fmt.Sprintf("the stream already has some of these ids; leave those events out or give them new ids: %v", apierr.ErrVersionConflict)
	}
	return fmt.Sprintf("expected version %s, the stream is at %d: %v", e.Expected, e.Actual, apierr.ErrVersionConflict)
}

// Unwrap returns ErrVersionConflict.
func (e *ConflictError) Unwrap() error { return apierr.ErrVersionConflict }

// A ReusedIDError says that an event of an append has the source and id of a stored one, but another type or data. It
// is no ErrVersionConflict, because deciding again would not help.
type ReusedIDError struct {
	Event   int   // its index in the append
	Version int64 // of the stored event
}

// reusedIDFormat is also the form of a ReusedIDError between nodes, so it never changes.
const reusedIDFormat = "event %d has the source and id of version %d of its stream, but another type or data; give it a new id"

// Error names the stored version.
func (e *ReusedIDError) Error() string { return fmt.Sprintf(reusedIDFormat, e.Event, e.Version) }

// Unwrap returns ErrPolicyViolation, which nodes and clients of all releases take for a final rejection.
func (e *ReusedIDError) Unwrap() error { return apierr.ErrPolicyViolation }

// ParseReusedID returns the ReusedIDError that has this text, if there is one.
func ParseReusedID(text string) (*ReusedIDError, bool) {
	e := &ReusedIDError{}
	_, err := fmt.Sscanf(text, reusedIDFormat, &e.Event, &e.Version)
	return e, err == nil
}
