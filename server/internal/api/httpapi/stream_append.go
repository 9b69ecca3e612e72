package httpapi

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

const streamVersionHeader = "Stream-Version"

// append appends the events of the body to a stream, all or none.
func (s *Server) append(r *httpserver.Request) error {
	if _, err := parseQuery(r.HTTP.URI().QueryString()); err != nil {
		return badRequest("%v", err)
	}
	if n := len(r.Variable("stream")); n > broker.MaxKeyBytes {
		return badRequest("the stream's name has %d bytes, limit %d", n, broker.MaxKeyBytes)
	}
	binary := isBinary(&r.HTTP.Request.Header)
	var single bool
	var err error
	if !binary {
		if single, err = isSingleEvent(&r.HTTP.Request.Header); err != nil {
			return err
		}
	}
	body, err := bodyOf(r)
	if err != nil {
		return err
	}
	use := quotaOf(r)
	use.add(len(body))
	var events []eventstore.Event
	if binary {
		events, err = parseBinary(&r.HTTP.Request.Header, body)
	} else {
		events, err = parseEvents(body, single)
	}
	if err != nil {
		return badRequest("%v", err)
	}
	// The topic's ID is looked up after the body has arrived, which may have taken long.
	conditions, err := s.conditionsOf(r)
	if err != nil {
		return err
	}
	if len(events) == 0 {
		return s.appendNothing(r, &conditions)
	}
	resume := use.pause()
	var result eventstore.AppendResult
	err = conditions.attempt(func(expected broker.Expected) (err error) {
		result, err = s.appendOrConvert(r, &eventstore.AppendRequest{
			Topic: r.Variable("topic"), Key: []byte(r.Variable("stream")), Expected: expected, Events: events,
			WholeStream: prefersWholeStream(r),
		})
		return err
	})
	resume()
	if reused, ok := errors.AsType[*streams.ReusedIDError](err); ok {
		return reusedIDProblem(r.Variable("stream"), events[reused.Event].ID, reused.Version)
	}
	if err != nil {
		return s.appendError(r, err, &conditions)
	}
	status := fasthttp.StatusCreated
	if result.Duplicate {
		status = fasthttp.StatusOK
	}
	s.setVersion(&r.HTTP.Response, conditions.topic, result.LastVersion)
	b := []byte(`{"firstVersion":`)
	b = strconv.AppendInt(b, result.FirstVersion, 10)
	b = append(b, `,"lastVersion":`...)
	b = strconv.AppendInt(b, result.LastVersion, 10)
	b = append(b, `,"partition":`...)
	b = strconv.AppendInt(b, int64(result.Partition), 10)
	b = append(b, `,"firstOffset":`...)
	b = strconv.AppendInt(b, int64(result.FirstOffset), 10)
	respondJSON(r, status, append(b, '}'))
	return nil
}

// prefersWholeStream reports whether an append asks for a search of its ids among all events of their streams.
func prefersWholeStream(r *httpserver.Request) bool { return prefers(r, "whole-stream") }

// appendOrConvert appends events, and converts an ordinary topic to an event store first if it has never had a
// record. That changes the topic for all its users, so it takes the permission to alter its configs.
func (s *Server) appendOrConvert(r *httpserver.Request, request *eventstore.AppendRequest) (eventstore.AppendResult, error) {
	result, err := s.broker.append(r.Context, request)
	if !errors.Is(err, apierr.ErrNotEventStore) {
		return result, err
	}
	if !s.allows(r, access.AlterConfigs, topicOf(r)) {
		return result, notEventStore(request.Topic, " and needs the permission AlterConfigs")
	}
	switch unused, err := s.broker.isUnused(r.Context, request.Topic); {
	case err != nil: // No event was stored, so the client may simply try again.
		return result, fmt.Errorf("%s: %w", err.Error(), apierr.ErrLeaderNotAvailable)
	case !unused:
		return result, notEventStore(request.Topic, "")
	}
	err = s.broker.convert(r.Context, request.Topic)
	if s.config.Access != nil {
		s.recordChange(r, access.AlterConfigs, topicOf(r), map[string]any{"converted": "event store"}, err)
	}
	switch {
	case errors.Is(err, meta.ErrPolicyViolation), errors.Is(err, meta.ErrInvalidConfig):
		return result, rejectedConversion{err.Error()}
	case errors.Is(err, meta.ErrUnknownTopic):
		return result, fmt.Errorf("topic %q: %w", request.Topic, apierr.ErrUnknownTopicOrPartition)
	case err != nil: // No event was stored, so the client may simply try again.
		return result, fmt.Errorf("%s: %w", err.Error(), apierr.ErrLeaderNotAvailable)
	}
	return s.broker.append(r.Context, request)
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

// reusedIDProblem is the response to an event with the id of another one. It has no member "actual", by which Go
// clients recognize a version conflict.
func reusedIDProblem(stream, id string, version int64) *problem {
	p := newProblem(fasthttp.StatusConflict, "reused-id", "another event has this id",
		"version %d of stream %q has the id %q and the same source, but another type or data; give the new event its own id", version, truncate(stream), truncate(id))
	p.Members = []httpserver.Member{
		{Name: "stream", Value: httpserver.AppendString(nil, stream)},
		{Name: "id", Value: httpserver.AppendString(nil, id)},
		{Name: "version", Value: strconv.AppendInt(nil, version, 10)},
	}
	return p
}

// appendError returns the response to an append that failed. For a conflict, it has the current version and
// the events that the client has not seen, which saves the client a read. After If-Match or
// If-None-Match, the status is 412. Who may not read the topic does not get the events.
func (s *Server) appendError(r *httpserver.Request, err error, conditions *appendConditions) error {
	var conflict *broker.ConflictError
	if !errors.As(err, &conflict) {
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			return errors.Join(apierr.ErrTimedOut, err) // it may have been committed
		}
		return err
	}
	unseen := conflict.Unseen
	if !s.allows(r, access.Read, topicOf(r)) {
		unseen = nil
	}
	p := s.toProblem(err)
	if conditions.hasTags() {
		p.Status = fasthttp.StatusPreconditionFailed
	}
	expected := conflict.Expected.String()
	if conditions.hasTags() && conflict.Expected == expectNever {
		expected = "another entity tag"
		p.Detail = fmt.Sprintf("the stream is at version %d, and its entity tag does not meet If-Match or If-None-Match", conflict.Actual)
	}
	stream := string(conflict.Key)
	if conflict.Key == nil {
		stream = r.Variable("stream")
		s.setVersion(&r.HTTP.Response, conditions.topic, conflict.Actual)
	}
	p.Members = []httpserver.Member{
		{Name: "stream", Value: httpserver.AppendString(nil, stream)},
		{Name: "expected", Value: httpserver.AppendString(nil, expected)},
		{Name: "actual", Value: strconv.AppendInt(nil, conflict.Actual, 10)},
		{Name: "events", Value: s.appendUnseenEvents(p, r.Variable("topic"), unseen)},
	}
	return p
}

// parseVersion parses a version, which consists of digits only.
func parseVersion(text string) (int64, error) {
	version, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, fmt.Errorf("%q is not a number from 0", truncate(text))
	}
	return int64(version), nil
}

// isSingleEvent reports whether the media type is that of a single event, not of a batch. The media type is
// required as a protection against cross-site requests: without a preflight request, a browser sends other
// types, or none, to any origin, but not these.
func isSingleEvent(header *fasthttp.RequestHeader) (single bool, err error) {
	media, _, _ := strings.Cut(string(header.ContentType()), ";")
	media = strings.ToLower(strings.TrimSpace(media))
	switch media {
	case contentBatch, contentJSON:
		return false, nil
	case contentEvent:
		return true, nil
	}
	return false, newProblem(fasthttp.StatusUnsupportedMediaType, "unsupported-media-type", "unsupported media type",
		"content-type %q: wanted %s, or the attributes of one event as headers ce-id, ce-type and so on", truncate(media), contentBatch)
}

// afterBody returns a handler that runs only for a complete request, also on routes that ignore the body.
func afterBody(next httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		var err error
		if r.HTTP.IsGet() || r.HTTP.IsHead() || r.HTTP.IsDelete() {
			err = r.SkipBody()
		} else {
			_, err = r.Body()
		}
		if err != nil {
			return err
		}
		return next(r)
	}
}

// bodyOf returns the request's body, which must not be compressed.
func bodyOf(r *httpserver.Request) ([]byte, error) {
	for _, encoding := range r.HTTP.Request.Header.PeekAll("Content-Encoding") {
		if len(encoding) > 0 && !strings.EqualFold(string(encoding), "identity") {
			return nil, newProblem(fasthttp.StatusUnsupportedMediaType, "unsupported-media-type", "unsupported media type",
				"content-encoding %q: send the body as it is", truncate(string(encoding)))
		}
	}
	return r.Body()
}

func (s *Server) bodyTooLarge() *problem {
	return newProblem(fasthttp.StatusRequestEntityTooLarge, "body-too-large", "the body is too large", "limit %d bytes", s.config.MaxBodyBytes)
}
