package client

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/cloudevents"
)

// ErrSeveralPartitions is wrapped by the error of Client.Append on a topic that has more than one
// partition.
var ErrSeveralPartitions = errors.New("the topic has several partitions")

// ErrTagsNotIndexed is wrapped by the error of an append with a Condition on a topic that was
// created without eventstore.tags.
var ErrTagsNotIndexed = errors.New("the topic has no index of tags")

// A TopicAppend is an atomic append to any number of streams of one topic.
type TopicAppend struct {
	// Events are stored in this order, each in the stream of its Key. Their ids must be unique in
	// the whole topic for their Source.
	Events []TopicEvent
	// Expected has the versions that streams must be at, by key. It may name streams that get no
	// event. Other streams may be at any version.
	Expected map[string]Expected
	// Condition, if not nil, must hold as well. It needs a topic with eventstore.tags.
	Condition *Condition
}

// A Condition rejects an append if the topic has an event that would have changed the writer's
// decision. This is the append condition of a dynamic consistency boundary.
type Condition struct {
	FailIfEventsMatch Query
	// After is the Cursor up to which the writer has read. Only later events fail the condition.
	// Without it, any matching event does, which makes a tag unique.
	After Cursor
	// AfterPosition replaces After for a writer that has no cursor, such as a Kafka consumer. An
	// event's position is its offset plus 1. Unlike a cursor, it does not detect a recreated topic.
	AfterPosition int64
}

// A ConditionError says that an event matched the Condition of an append. Nothing was appended.
type ConditionError struct {
	Position int64 // of a matching event: its offset plus 1
}

func (e *ConditionError) Error() string {
	return fmt.Sprintf("the event at position %d matches the append's condition", e.Position)
}

// TopicAppendResult says where the events of a TopicAppend are. They are contiguous.
type TopicAppendResult struct {
	FirstOffset int64            `json:"firstOffset"`
	Position    int64            `json:"position"`  // of the last event: its offset plus 1
	Cursor      Cursor           `json:"cursor"`    // after the last event
	Versions    map[string]int64 `json:"versions"`  // of the last event that each stream got
	Duplicate   bool             `json:"duplicate"` // the events were already stored
}

// Append stores all events or none, in a topic with one partition. The error wraps a *ConflictError
// if a stream is not at its expected version, and a *ConditionError if the condition fails.
//
// Without a leader, and after an unknown outcome, it retries on all nodes until ctx ends. The server
// recognizes repeated events by their ids, so the caller may also repeat a call that timed out.
func (c *Client) Append(ctx context.Context, topic string, request TopicAppend) (TopicAppendResult, error) {
	if c.tracer.On(ctx) {
		return c.appendTraced(ctx, topic, request)
	}
	return c.append(ctx, topic, request)
}

func (c *Client) append(ctx context.Context, topic string, request TopicAppend) (TopicAppendResult, error) {
	document, err := request.encode()
	if err != nil {
		return TopicAppendResult{}, fmt.Errorf("append to %s: %w", topic, err)
	}
	return c.AppendJSON(ctx, topic, document)
}

// AppendJSON is Append for a request in the format of POST /v1/topics/{topic}/append.
func (c *Client) AppendJSON(ctx context.Context, topic string, document []byte) (TopicAppendResult, error) {
	build := func(ctx context.Context, base string) (*http.Request, error) {
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/v1/topics/"+url.PathEscape(topic)+"/append", bytes.NewReader(document))
		if err == nil {
			r.Header.Set("Content-Type", "application/json")
			c.askForWholeStreams(r)
		}
		return r, err
	}
	var got httpResponse
	err := c.onCapableNode(ctx, 0, func(address string, _ func()) (err error) {
		got, err = c.sendToCluster(ctx, address, build)
		if err == nil && got.status != http.StatusOK && got.status != http.StatusCreated && got.status != http.StatusConflict {
			err = got.eventsError()
		}
		return err
	})
	if err != nil {
		return TopicAppendResult{}, fmt.Errorf("append to %s: %w", topic, err)
	}
	if got.status == http.StatusConflict {
		return TopicAppendResult{}, c.parseRejectedAppend(topic, got)
	}
	result := TopicAppendResult{Duplicate: got.status == http.StatusOK}
	if err := json.Unmarshal(got.body, &result); err != nil {
		return TopicAppendResult{}, fmt.Errorf("append to %s: parse the response: %w", topic, err)
	}
	return result, nil
}

// parseRejectedAppend returns the error for a response with status 409.
func (c *Client) parseRejectedAppend(topic string, got httpResponse) error {
	var problem struct {
		Stream   string          `json:"stream"`
		Expected json.RawMessage `json:"expected"`
		Position int64           `json:"position"`
	}
	rejection := got.statusError()
	var err error = rejection
	switch parsed := json.Unmarshal(got.body, &problem) == nil; {
	case parsed && rejection.Kind == "version-conflict":
		return c.Stream(topic, problem.Stream).parseConflict(decodeExpected(problem.Expected), got)
	case parsed && rejection.Kind == "condition-failed":
		err = &ConditionError{Position: problem.Position}
	case rejection.Kind == "several-partitions":
		err = markedError{rejection, ErrSeveralPartitions}
	case rejection.Kind == "tags-not-indexed":
		err = markedError{rejection, ErrTagsNotIndexed}
	}
	return fmt.Errorf("append to %s: %w", topic, err)
}

// A markedError also matches a sentinel, whose text would only repeat the server's explanation.
type markedError struct {
	error
	mark error
}

func (e markedError) Unwrap() []error { return []error{e.error, e.mark} }

func decodeExpected(raw json.RawMessage) Expected {
	text := string(bytes.Trim(raw, `"`))
	if version, err := strconv.ParseInt(text, 10, 64); err == nil {
		return Expected(version)
	}
	for _, named := range [...]Expected{ExpectNone, ExpectExists} {
		if text == named.String() {
			return named
		}
	}
	return ExpectAny
}

// encode returns the request's document. json.Marshal would not keep the events' data byte for byte.
func (a TopicAppend) encode() (b []byte, err error) {
	if len(a.Events) == 0 {
		return nil, errors.New("an append needs at least one event")
	}
	b = append(make([]byte, 0, 1024), `{"events":[`...)
	for i := range a.Events {
		if b, err = appendKeyedEvent(b, &a.Events[i]); err != nil {
			return nil, fmt.Errorf("event %d: %w", i, err)
		}
		b = append(b, ',')
	}
	b[len(b)-1] = ']'
	if len(a.Expected) > 0 {
		if b, err = appendExpected(appendName(b, "expected"), a.Expected); err != nil {
			return nil, err
		}
	}
	if a.Condition != nil {
		if b, err = a.Condition.appendTo(appendName(b, "condition")); err != nil {
			return nil, fmt.Errorf("condition: %w", err)
		}
	}
	return append(b, '}'), nil
}

func appendKeyedEvent(b []byte, e *TopicEvent) ([]byte, error) {
	if e.Key == "" {
		return nil, errors.New("it names no stream; set its Key")
	}
	if slices.ContainsFunc(e.Extensions, func(a Attribute) bool { return a.Name == "partitionkey" || a.Name == "partitionkeybase64" }) {
		return nil, errors.New("its Key names the stream; remove the extension partitionkey")
	}
	const envelopeDepth = 3 // The document, its list and the event enclose the data.
	b, err := appendEvent(b, &e.Event, envelopeDepth)
	if err != nil {
		return nil, err
	}
	name, key := "partitionkey", e.Key
	if !utf8.ValidString(key) || cloudevents.CheckValue(name, key) != nil {
		name, key = "partitionkeybase64", base64.StdEncoding.EncodeToString([]byte(key))
	}
	return append(appendAttribute(b[:len(b)-1], name, key), '}'), nil
}

func appendExpected(b []byte, expected map[string]Expected) ([]byte, error) {
	members := make(map[string]any, len(expected))
	for key, version := range expected {
		switch {
		case !utf8.ValidString(key): // JSON would turn it into the key of another stream.
			return nil, fmt.Errorf("stream %q can have an expected version only in Stream.Append, because its key is not UTF-8", key)
		case version < 0:
			members[key] = version.String()
		default:
			members[key] = version
		}
	}
	object, err := json.Marshal(members)
	return append(b, object...), err
}

func (c *Condition) appendTo(b []byte) ([]byte, error) {
	if err := c.FailIfEventsMatch.check(); err != nil {
		return nil, err
	}
	document := struct {
		Query queryDocument `json:"failIfEventsMatch"`
		After any           `json:"after,omitempty"`
	}{Query: queryDocument{c.FailIfEventsMatch}}
	switch {
	case c.After == CursorEnd:
		return nil, errors.New("no event follows CursorEnd; use the Cursor of a read")
	case c.After != "" && c.AfterPosition != 0:
		return nil, errors.New("set either After or AfterPosition")
	case c.After != "":
		document.After = c.After
	case c.AfterPosition != 0:
		document.After = c.AfterPosition
	}
	object, err := json.Marshal(document)
	return append(b, object...), err
}
