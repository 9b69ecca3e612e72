package httpapi

import (
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/security/access"
)

// appendOrConvert appends events, and converts an ordinary topic to an event store first if it has never had a
// record. That changes the topic for all its users, so it takes the permission to alter its configs.
func (h *streamHandler) appendOrConvert(r *httpserver.Request, request *eventstore.AppendRequest) (eventstore.AppendResult, error) {
	result, err := h.store.append(r.Context, request)
	if !errors.Is(err, apierr.ErrNotEventStore) {
		return result, err
	}
	if !h.guard.allows(r, access.AlterConfigs, topicOf(r)) {
		return result, notEventStore(request.Topic, " and needs the permission AlterConfigs")
	}
	switch unused, err := h.store.isUnused(r.Context, request.Topic); {
	case err != nil: // No event was stored, so the client may simply try again.
		return result, fmt.Errorf("%s: %w", err.Error(), apierr.ErrLeaderNotAvailable)
	case !unused:
		return result, notEventStore(request.Topic, "")
	}
	err = h.store.convert(r.Context, request.Topic)
	if h.guard.isActive() {
		h.audit.recordChange(r, access.AlterConfigs, topicOf(r), map[string]any{"converted": "event store"}, err)
	}
	switch {
	case errors.Is(err, meta.ErrPolicyViolation), errors.Is(err, meta.ErrInvalidConfig):
		return result, rejectedConversion{err.Error()}
	case errors.Is(err, meta.ErrUnknownTopic):
		return result, fmt.Errorf("topic %q: %w", request.Topic, apierr.ErrUnknownTopicOrPartition)
	case err != nil: // No event was stored, so the client may simply try again.
		return result, fmt.Errorf("%s: %w", err.Error(), apierr.ErrLeaderNotAvailable)
	}
	return h.store.append(r.Context, request)
}

// notEventStore returns the error of an append that leaves its topic ordinary.
func notEventStore(topic, also string) error {
	return rejectedConversion{fmt.Sprintf("topic %q is an ordinary topic; check its name, or convert it with "+
		"'stela topic alter %s -c eventstore.enable=true', which ends its retention and transactions for good%s", topic, topic, also)}
}

// A rejectedConversion is a apierr.ErrNotEventStore with the reason why the topic stays ordinary.
type rejectedConversion struct{ message string }

func (e rejectedConversion) Error() string { return e.message }

func (rejectedConversion) Unwrap() error { return apierr.ErrNotEventStore }
