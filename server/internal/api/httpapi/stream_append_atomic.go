package httpapi

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/cloudevents"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/events/tags"
	"github.com/stela-db/stela/server/internal/security/access"
)

// appendAtomic appends the events of the body to several streams, all or none.
func (h *streamHandler) appendAtomic(r *httpserver.Request) error {
	if err := checkAtomicHeaders(r); err != nil {
		return err
	}
	body, err := bodyOf(r)
	if err != nil {
		return err
	}
	use := quotaOf(r)
	use.add(len(body))
	request, cursor, err := parseAtomic(body)
	if err != nil {
		return badRequest("%v", err)
	}
	request.Topic, request.WholeStreams = r.Variable("topic"), prefersWholeStream(r)
	if request.FailIf != nil { // The outcome of a condition tells which types and tags are stored.
		if err := h.guard.checkClient(r, access.Read, topicOf(r)); err != nil {
			return err
		}
	}
	if err := h.resolvePositions(r, request, cursor); err != nil {
		return err
	}
	resume := use.pause()
	result, err := h.store.appendAtomic(r.Context, request)
	resume()
	if failed, ok := errors.AsType[*tags.ConditionError](err); ok {
		p := newProblem(fasthttp.StatusConflict, "condition-failed", "an event matches the append condition", "%v", failed)
		p.Members = []httpserver.Member{{Name: "position", Value: strconv.AppendInt(nil, int64(failed.Offset)+1, 10)}}
		return p
	}
	if reused, ok := errors.AsType[*streams.ReusedIDError](err); ok {
		event := &request.Events[reused.Event]
		return reusedIDProblem(string(event.Key), event.ID, reused.Version)
	}
	if errors.Is(err, apierr.ErrNotEventStore) {
		return notEventStore(request.Topic, "")
	}
	if err != nil {
		return h.appendError(r, err, &appendConditions{})
	}
	h.respondAtomic(r, &result, len(request.Events))
	return nil
}

// resolvePositions checks that the present history shares the versions and the position of an atomic
// append. It sets that position if the condition has a cursor.
func (h *streamHandler) resolvePositions(r *httpserver.Request, request *eventstore.AtomicRequest, cursor string) error {
	id := h.history.of(r)
	for _, expected := range request.Expected {
		if err := h.history.checkVersion(r, id, string(expected.Key), int64(expected.Version)); err != nil {
			return err
		}
	}
	if cursor == "" && id == h.history.lineage().Present() {
		return nil
	}
	topic, err := h.store.appliedTopic(request.Topic)
	if err != nil {
		return err
	}
	if cursor == "" {
		return h.history.lineage().Check(id, topic.ID(), 0, int64(request.After))
	}
	from, err := h.history.parseCursor(topic, cursor)
	if err == nil {
		request.TopicID, request.After = topic.ID(), record.Offset(from.seen)
	}
	return err
}

func checkAtomicHeaders(r *httpserver.Request) error {
	if _, err := parseQuery(r.HTTP.URI().QueryString()); err != nil {
		return badRequest("%v", err)
	}
	header := &r.HTTP.Request.Header
	if media := cloudevents.MediaType(string(header.ContentType())); media != contentJSON {
		return newProblem(fasthttp.StatusUnsupportedMediaType, "unsupported-media-type", "unsupported media type",
			"content-type %q: wanted %s", truncate(media), contentJSON)
	}
	return rejectConditions(r, "put the versions into the member expected of the body")
}

func (h *streamHandler) respondAtomic(r *httpserver.Request, result *eventstore.AtomicResult, events int) {
	position := int64(result.FirstOffset) + int64(events)
	b := fmt.Appendf(make([]byte, 0, 160), `{"firstOffset":%d,"position":%d,"cursor":"%s","versions":{`,
		result.FirstOffset, position, h.history.mark(subscription.FormatCursor(result.TopicID, []int64{position})))
	for i, stream := range result.Written {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(append(httpserver.AppendString(b, stream.Key), ':'), stream.Version, 10)
	}
	status := fasthttp.StatusCreated
	if result.Duplicate {
		status = fasthttp.StatusOK
	}
	respondJSON(r, status, append(b, "}}"...))
}

// parseAtomic parses the body of an atomic append. If the condition's position is a cursor, it is
// returned as it was sent.
func parseAtomic(body []byte) (request *eventstore.AtomicRequest, cursor string, err error) {
	if body, err = decodeJSON(body); err != nil {
		return nil, "", err
	}
	parts, err := namedMembers("the body", body, "events", "expected", "condition")
	if err != nil {
		return nil, "", err
	}
	events, expected, condition := parts[0], parts[1], parts[2]
	if events == nil || events[0] != '[' {
		return nil, "", errors.New("the body needs the member events, a json array")
	}
	request = &eventstore.AtomicRequest{}
	if request.Events, err = parseBatch(events); err != nil {
		return nil, "", err
	}
	for i := range request.Events {
		if err := takeKey(&request.Events[i]); err != nil {
			return nil, "", fmt.Errorf("event %d: %w", i, err)
		}
	}
	if expected != nil {
		request.Expected, err = parseExpectations(expected)
	}
	if condition != nil && err == nil {
		cursor, err = parseCondition(condition, request)
	}
	return request, cursor, err
}

// takeKey moves the name of an event's stream from its attributes, where topic reads have it too,
// to its key.
func takeKey(e *eventstore.Event) (err error) {
	var encoded []byte
	e.Headers = slices.DeleteFunc(e.Headers, func(h record.Header) bool {
		switch string(h.Key) {
		case headerPrefix + "partitionkey":
			e.Key = h.Value
		case headerPrefix + "partitionkeybase64":
			encoded = h.Value
		default:
			return false
		}
		return true
	})
	if encoded != nil {
		if e.Key, err = base64.StdEncoding.AppendDecode(nil, encoded); err != nil {
			return fmt.Errorf("partitionkeybase64: %w", err)
		}
	}
	if len(e.Key) == 0 {
		return errors.New("attribute partitionkey is missing; it names the event's stream")
	}
	return nil
}

func parseExpectations(object []byte) (list []streams.Expectation, _ error) {
	if object[0] != '{' {
		return nil, errors.New(`expected must be a json object such as {"a":3,"b":"none"}`)
	}
	seen := map[string]bool{}
	for quoted, value := range objectMembers(object) {
		key := textOf(quoted)
		version, err := parseExpected(textOf(value))
		switch {
		case err != nil:
			return nil, fmt.Errorf("stream %q is expected at %s: wanted any, none, exists or a version from 0", truncate(key), truncate(string(value)))
		case seen[key]:
			return nil, fmt.Errorf("expected names the stream %q twice", truncate(key))
		case len(list) == eventstore.MaxExpectations:
			return nil, fmt.Errorf("more than %d expected versions in one append", eventstore.MaxExpectations)
		}
		seen[key], list = true, append(list, streams.Expectation{Key: []byte(key), Version: version})
	}
	return list, nil
}

// parseCondition sets a request's condition, and returns its position if that is a cursor.
func parseCondition(object []byte, request *eventstore.AtomicRequest) (cursor string, _ error) {
	parts, err := namedMembers("condition", object, "failIfEventsMatch", "after")
	if err != nil {
		return "", err
	}
	failIf, after := parts[0], parts[1]
	if failIf == nil {
		return "", errors.New("condition needs the member failIfEventsMatch, a query")
	}
	query, err := parseEventQuery(failIf)
	if request.FailIf = &query; err != nil || after == nil {
		return "", err
	}
	text := textOf(after)
	position, err := parseVersion(text) // The header Position may be passed on as a string.
	switch {
	case err == nil:
		request.After = record.Offset(position)
		return "", nil
	case after[0] == '"' && text != subscription.AtEnd:
		return text, nil
	}
	return "", fmt.Errorf("after is %s: wanted the position or the cursor of a read", truncate(string(after)))
}
