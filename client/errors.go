package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// ErrClosed is returned after the client, producer, consumer or reader was closed.
var ErrClosed = errors.New("client is closed")

// ErrStreamNotFound is wrapped by the error of reading a stream that has no events.
var ErrStreamNotFound = errors.New("no such stream")

// ErrNoErasure is wrapped by the error of asking for the erasure of a stream that has none.
var ErrNoErasure = errors.New("the stream was never erased")

// ErrDataRemains is wrapped by the error of waiting for an erasure that is done in its own topic, if the topics in
// Erasure.RemainsIn still have the data.
var ErrDataRemains = errors.New("the data remains")

// ErrOutOfRange is wrapped by the error of reading an offset that the log does not have.
var ErrOutOfRange = errors.New("offset is not in the log")

// IsUnknownTopic reports whether err says that the cluster has no such topic.
func IsUnknownTopic(err error) bool {
	var refused *StatusError
	return errors.As(err, &refused) && refused.Kind == unknownTopic || errors.Is(err, kerr.UnknownTopicOrPartition)
}

// IsReusedID reports whether err says that an append gave the source and id of a stored event to one with another
// type or data. Nothing was appended. With an outdated expected version, such an append gets a *ConflictError instead.
func IsReusedID(err error) bool {
	rejection, ok := errors.AsType[*StatusError](err)
	return ok && rejection.Kind == "reused-id"
}

// A ConflictError says that a stream was not at the expected version. Nothing was appended.
type ConflictError struct {
	Topic    string
	Key      string
	Expected Expected
	Actual   int64   // the stream's current version; -1 if it has no events
	Unseen   []Event // the first events after the expected version, unless they are cold; see Config.WithoutUnseen
}

func (e *ConflictError) Error() string { return "append to " + e.describe() }

func (e *ConflictError) describe() string {
	return fmt.Sprintf("%s stream %q: expected version %s, it is at %d", e.Topic, e.Key, e.Expected, e.Actual)
}

// A truncateConflict is the ConflictError of a truncation.
type truncateConflict struct{ conflict *ConflictError }

func (e truncateConflict) Error() string { return "truncate " + e.conflict.describe() }

func (e truncateConflict) Unwrap() error { return e.conflict }

// A TruncatedError says that a read asked for events below the start of a truncated stream.
type TruncatedError struct {
	Topic string
	Key   string
	Start int64 // the first version that can be read
}

func (e *TruncatedError) Error() string {
	return fmt.Sprintf("read %s stream %q: the events below version %d were truncated", e.Topic, e.Key, e.Start)
}

// A NotEventStoreError says that an existing topic keeps no streams and should.
type NotEventStoreError struct {
	Topic string
	// Rejection is the cluster's message if it rejected the topic's conversion.
	Rejection string
}

func (e *NotEventStoreError) Error() string {
	if e.Rejection != "" {
		return e.Rejection
	}
	return fmt.Sprintf("topic %s exists and is not an event store", e.Topic)
}

// A StatusError is an error response of the HTTP API.
type StatusError struct {
	Status int    // the HTTP status
	Kind   string // the problem type, such as "no-stream"; "" if the response is not a problem document
	Title  string // the problem's title, or the status text
	Detail string // the server's explanation of this case
}

func (e *StatusError) Error() string {
	if e.Detail == "" {
		return fmt.Sprintf("http %d: %s", e.Status, e.Title)
	}
	return fmt.Sprintf("http %d: %s: %s", e.Status, e.Title, strings.TrimSuffix(strings.TrimPrefix(e.Detail, e.Title+": "), ": "+e.Title))
}
