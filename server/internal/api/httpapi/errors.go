package httpapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// errInternal is wrapped by errors that should not happen.
var errInternal = errors.New("internal error")

// An errorMapping is the response to an error.
type errorMapping struct {
	cause  error
	status int
	name   string // the last part of the problem's type; stable, listed in openapi.yaml
	title  string
	retry  bool // the same request may succeed soon
}

var mappings = errorMappings()

// errorMappings returns the responses to all errors that handlers return. The first match counts.
//
// 503 means that the request certainly had no effect, so that a client may send it to another node. 504 means
// that its outcome is unknown.
func errorMappings() []errorMapping {
	const (
		badRequest  = fasthttp.StatusBadRequest
		notFound    = fasthttp.StatusNotFound
		conflict    = fasthttp.StatusConflict
		tooLarge    = fasthttp.StatusRequestEntityTooLarge
		invalid     = fasthttp.StatusUnprocessableEntity
		internal    = fasthttp.StatusInternalServerError
		missing     = fasthttp.StatusNotImplemented
		unavailable = fasthttp.StatusServiceUnavailable
		unknown     = fasthttp.StatusGatewayTimeout
	)
	return []errorMapping{
		{errNotAuthenticated, fasthttp.StatusUnauthorized, "not-authenticated", "the client has to log in", false},
		{access.ErrDenied, fasthttp.StatusForbidden, "not-authorized", "the client may not do this", false},
		{access.ErrStale, unavailable, "stale-access-rules", "the node cannot check access; use another", true},
		{access.ErrProviderUnavailable, unavailable, "identity-provider-unavailable", "the token cannot be checked", true},
		{history.ErrLost, fasthttp.StatusGone, "lost-history", "the position is lost", false},
		{apierr.ErrVersionConflict, conflict, "version-conflict", "the stream is not at the expected version", false},
		{apierr.ErrTimedOut, unknown, "outcome-unknown", "the outcome is unknown; retry with the same event ids", true},
		{apierr.ErrUnknownTopicOrPartition, notFound, "unknown-topic", "no such topic", false},
		{meta.ErrUnknownTopic, notFound, "unknown-topic", "no such topic", false},
		{meta.ErrUnknownTopicID, notFound, "unknown-topic", "no such topic", false},
		{meta.ErrInvalidTopic, badRequest, "invalid-topic", "invalid topic name", false},
		{apierr.ErrNotEventStore, conflict, "not-event-store", "the topic is not an event store", false},
		{eventstore.ErrSeveralPartitions, conflict, "several-partitions", "the topic has several partitions", false},
		{eventstore.ErrNoTagIndex, conflict, "tags-not-indexed", "the topic does not index tags", false},
		{eventstore.ErrOtherTopic, badRequest, "invalid-cursor", "invalid cursor", false},
		{apierr.ErrNotLeader, unavailable, "no-leader", "the partition has no reachable leader", true},
		{apierr.ErrLeaderNotAvailable, unavailable, "no-leader", "the partition has no reachable leader", true},
		{apierr.ErrNotController, unavailable, "no-leader", "the metadata has no reachable leader", true},
		{apierr.ErrShuttingDown, unavailable, "shutting-down", "the node is shutting down; use another", true},
		{apierr.ErrNotEnoughReplicas, unavailable, "not-enough-replicas", "fewer replicas are in sync than the topic's min.insync.replicas", true},
		{apierr.ErrNotEnoughReplicasAfterAppend, unknown, "outcome-unknown", "stored on fewer replicas than required; retry with the same event ids", true},
		{apierr.ErrLoading, unavailable, "storage", "storage error", true},
		{apierr.ErrStorage, unavailable, "storage", "storage error", true},
		{apierr.ErrMessageTooLarge, tooLarge, "events-too-large", "the events exceed the topic's max.message.bytes", false},
		{apierr.ErrInvalidRecord, invalid, "invalid-event", "an event breaks a rule of its topic", false},
		{apierr.ErrInvalidTimestamp, invalid, "invalid-time", "an event's time differs too much from the server's", false},
		{apierr.ErrPolicyViolation, invalid, "policy-violation", "not allowed by the topic's configuration", false},
		{apierr.ErrInvalidRequest, badRequest, "bad-request", "invalid request", false},
		{meta.ErrInvalidRequest, badRequest, "bad-request", "invalid request", false},
		{meta.ErrDeletionDisabled, invalid, "policy-violation", "not allowed by the cluster's configuration", false},
		{meta.ErrNewerRelease, internal, "internal", "a newer release of the server is needed", false},
		{meta.ErrPolicyViolation, invalid, "policy-violation", "not allowed by the cluster's configuration", false},
		{apierr.ErrOffsetOutOfRange, notFound, "events-gone", "the requested events have been deleted", false},
		{apierr.ErrUnsupported, missing, "not-supported", "not supported by this release", false},
		{meta.ErrTopicExists, conflict, "topic-exists", "the topic already exists", false},
		{meta.ErrInvalidPartitions, badRequest, "bad-request", "invalid number of partitions", false},
		{meta.ErrInvalidConfig, badRequest, "bad-request", "invalid config", false},
		{apierr.ErrCoordinatorNotAvailable, unavailable, "no-leader", "the group has no coordinator", true},
		{group.ErrGroupNotFound, notFound, "unknown-group", "no such group", false},
		{group.ErrShareGroup, conflict, "name-taken", "the name is in use", false},
		{queue.ErrConsumerGroup, conflict, "name-taken", "the name is in use", false},
		{queue.ErrNotWaiting, notFound, "not-waiting", "no such message", false},
		{queue.ErrInFlight, conflict, "in-flight", "the message is in flight", false},
		{group.ErrNonEmptyGroup, conflict, "group-active", "the group has members; stop its consumers first", false},
		{group.ErrTooManyGroups, invalid, "policy-violation", "the cluster has too many groups; delete some", false},
		{group.ErrOffsetsMoved, conflict, "offsets-moved", "the group has other offsets; preview the reset again", false},
		{group.ErrDisplayOnly, conflict, "display-only", "the group's offsets are for display only", false},

		// The following errors concern Kafka's protocol, its producers, and admin requests without a route
		// here. It would be a bug if a handler returned one, but it would still get a response.
		{apierr.ErrCorruptMessage, internal, "internal", "internal error", false},
		{apierr.ErrUnsupportedCompression, internal, "internal", "internal error", false},
		{apierr.ErrInvalidTransaction, internal, "internal", "internal error", false},
		{apierr.ErrTransactionAbortable, internal, "internal", "internal error", false},
		{apierr.ErrConcurrentTransactions, internal, "internal", "internal error", false},
		{apierr.ErrProducerFenced, internal, "internal", "internal error", false},
		{apierr.ErrInvalidProducerIDMapping, internal, "internal", "internal error", false},
		{apierr.ErrInvalidTransactionTimeout, internal, "internal", "internal error", false},
		{apierr.ErrTransactionalIDNotFound, internal, "internal", "internal error", false},
		{apierr.ErrOutOfOrderSequence, internal, "internal", "internal error", false},
		{apierr.ErrInvalidProducerEpoch, internal, "internal", "internal error", false},
		{apierr.ErrFencedLeaderEpoch, unavailable, "no-leader", "the leader has just changed", true},
		{apierr.ErrUnknownLeaderEpoch, unavailable, "no-leader", "the leader has just changed", true},
		{apierr.ErrNotCoordinator, unavailable, "no-leader", "the group's coordinator has just changed", true},
		{apierr.ErrCoordinatorLoading, unavailable, "no-leader", "the group's coordinator is not ready", true},
		{meta.ErrInvalidReplicationFactor, badRequest, "bad-request", "invalid replication factor", false},
		{meta.ErrInvalidReplicaAssignment, badRequest, "bad-request", "invalid replica assignment", false},
		{meta.ErrUnknownBroker, notFound, "unknown-node", "no such node", false},
		{context.DeadlineExceeded, unavailable, "no-leader", "request timed out", true},
		{context.Canceled, unavailable, "shutting-down", "the node is shutting down; use another", true},
		{errInternal, internal, "internal", "internal error", false},
	}
}

// toProblem returns the response to an error of the broker. An error that is not in the table is an internal
// error. The text of an internal error is not sent, as it may contain what clients should not see.
func toProblem(err error) *problem {
	m := errorMapping{status: fasthttp.StatusInternalServerError, name: "internal", title: "internal error"}
	if i := slices.IndexFunc(mappings, func(m errorMapping) bool { return errors.Is(err, m.cause) }); i >= 0 {
		m = mappings[i]
	}
	p := &problem{Type: problemPrefix + m.name, Status: m.status, Title: m.title, Detail: err.Error()}
	if m.retry {
		p.RetryAfter = 1
	}
	if m.status == fasthttp.StatusInternalServerError {
		p.Detail = "see the server's log"
	}
	return p
}

// toLoggedProblem is toProblem for an error that may be internal, whose text goes to the log.
func toLoggedProblem(logger *slog.Logger, err error) *problem {
	p := toProblem(err)
	if p.Status == fasthttp.StatusInternalServerError && !errors.Is(err, httpserver.ErrPanic) { // which was logged with its stack
		logger.Error("http request ended in an unexpected error", "error", err)
	}
	return p
}

// asProblem is toLoggedProblem for an error that may already be a problem.
func asProblem(logger *slog.Logger, err error) *problem {
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	return toLoggedProblem(logger, err)
}

func endedEarly(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, apierr.ErrTimedOut)
}

// definite returns the error of a request that changes nothing. Its outcome cannot be unknown, so
// the result does not wrap apierr.ErrTimedOut, which would give 504.
func definite(err error) error {
	if endedEarly(err) {
		return fmt.Errorf("%w: %s", apierr.ErrLeaderNotAvailable, err.Error())
	}
	return err
}

// changeProblem replaces the advice for appends, which is to retry with the same event ids.
func changeProblem(err error) error {
	if !errors.Is(err, apierr.ErrTimedOut) {
		return err
	}
	p := newProblem(fasthttp.StatusGatewayTimeout, "outcome-unknown", "the outcome is unknown; check whether the change was made", "%v", err)
	p.RetryAfter = 1
	return p
}
