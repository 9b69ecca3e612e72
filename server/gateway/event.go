package gateway

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/broker"
	"github.com/stela-db/stela/server/eventstore"
)

// The media types of events.
const (
	contentBatch = "application/cloudevents-batch+json"
	contentEvent = "application/cloudevents+json"
)

const (
	// maxAttributes bounds the number of attributes of an event.
	maxAttributes = 64
	// maxAttributeBytes bounds the value of an attribute.
	maxAttributeBytes = 4 << 10
	// maxIDBytes bounds an event's id.
	maxIDBytes = broker.MaxEventIDBytes
	// maxNameBytes bounds the name of an attribute.
	maxNameBytes = 64
)

// Record headers in the CloudEvents binding for Kafka, binary mode.
const (
	headerPrefix      = "ce_"
	headerContentType = "content-type"
)

// requiredAttributes are the attributes that every event must have. They become headers in this order, except
// the id, which the broker writes.
var requiredAttributes = [...]string{"id", "specversion", "type", "source"}

// serverAttributes are added by the server when events are read. Appends ignore them, so that events can be
// copied from one stream to another.
var serverAttributes = [...]string{"sequence", "offset"}

// parseEvents parses a batch, or with single one event. The result refers to body. Errors say which event is
// invalid and why.
func parseEvents(body []byte, single bool) ([]eventstore.Event, error) {
	body, err := charset.Decode(body)
	if err != nil {
		return nil, fmt.Errorf("the body is not valid utf-8: %w", err)
	}
	if err := checkJSON(body); err != nil {
		return nil, err
	}
	first := body[skipSpace(body, 0)]
	if single {
		if first != '{' {
			return nil, errors.New("the body must be one event, a json object")
		}
		e, err := parseEvent(body)
		if err != nil {
			return nil, err
		}
		return []eventstore.Event{e}, nil
	}
	if first != '[' {
		return nil, errors.New("the body must be a json array of events")
	}
	var events []eventstore.Event
	seen := map[string]int{}
	for element := range elements(body) {
		if len(events) == eventstore.MaxAppendEvents {
			return nil, fmt.Errorf("more than %d events in one append", eventstore.MaxAppendEvents)
		}
		if element[0] != '{' {
			return nil, fmt.Errorf("event %d is not a json object", len(events))
		}
		e, err := parseEvent(element)
		if err != nil {
			return nil, fmt.Errorf("event %d: %w", len(events), err)
		}
		identity := e.ID + "\x00" + sourceOf(&e)
		if at, ok := seen[identity]; ok {
			return nil, fmt.Errorf("event %d has the id of event %d, and its source", len(events), at)
		}
		seen[identity] = len(events)
		events = append(events, e)
	}
	if len(events) == 0 {
		return nil, errors.New("an append needs at least one event")
	}
	return events, nil
}

// sourceOf returns the attribute source. Every parsed event has one.
func sourceOf(e *eventstore.Event) string {
	for _, header := range e.Headers {
		if string(header.Key) == headerPrefix+"source" {
			return string(header.Value)
		}
	}
	return ""
}

// parseEvent parses one event. object must be valid JSON.
func parseEvent(object []byte) (eventstore.Event, error) {
	attributes := map[string]string{}
	var names []string
	var data, base64Data []byte
	for quoted, value := range members(object) {
		name, err := unquote(quoted)
		if err != nil {
			return eventstore.Event{}, err
		}
		switch name {
		case "data":
			if data != nil {
				return eventstore.Event{}, errors.New("data is given twice")
			}
			data = value
			continue
		case "data_base64":
			if base64Data != nil {
				return eventstore.Event{}, errors.New("data_base64 is given twice")
			}
			base64Data = value
			continue
		}
		text, err := attributeText(name, value)
		if err != nil {
			return eventstore.Event{}, err
		}
		if _, ok := attributes[name]; ok {
			return eventstore.Event{}, fmt.Errorf("attribute %s is given twice", name)
		}
		if len(names) == maxAttributes {
			return eventstore.Event{}, fmt.Errorf("more than %d attributes", maxAttributes)
		}
		if string(value) == "null" {
			continue // null means that the attribute is absent, according to the specification
		}
		attributes[name] = text
		names = append(names, name)
	}
	return buildEvent(attributes, names, data, base64Data)
}

// attributeText returns the value of an attribute: the content of a string, or a number or boolean as it is
// written.
func attributeText(name string, value []byte) (string, error) {
	if !isAttribute(name) {
		return "", fmt.Errorf("attribute name %q: lower-case letters and digits only, at most %d", truncate(name), maxNameBytes)
	}
	text := string(value)
	switch value[0] {
	case '{', '[':
		return "", fmt.Errorf("attribute %s must be a string, a number or a boolean", name)
	case '"':
		var err error
		if text, err = unquote(value); err != nil {
			return "", fmt.Errorf("attribute %s: %w", name, err)
		}
	}
	if len(text) > maxAttributeBytes {
		return "", fmt.Errorf("attribute %s has %d bytes, limit %d", name, len(text), maxAttributeBytes)
	}
	return text, nil
}

// isAttribute reports whether CloudEvents allows name for an attribute.
func isAttribute(name string) bool {
	return name != "" && len(name) <= maxNameBytes && !strings.ContainsFunc(name, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
}

// buildEvent returns an event with the given attributes and data. names lists the attributes in their
// original order.
func buildEvent(attributes map[string]string, names []string, data, base64Data []byte) (eventstore.Event, error) {
	for _, name := range requiredAttributes {
		if attributes[name] == "" {
			return eventstore.Event{}, fmt.Errorf("attribute %s is missing", name)
		}
	}
	if n := len(attributes["id"]); n > maxIDBytes {
		return eventstore.Event{}, fmt.Errorf("attribute id has %d bytes, limit %d", n, maxIDBytes)
	}
	if v := attributes["specversion"]; v != "1.0" {
		return eventstore.Event{}, fmt.Errorf("specversion %q, wanted 1.0", truncate(v))
	}
	e := eventstore.Event{ID: attributes["id"], Headers: make([]record.Header, 0, len(names)+1)}
	if text, ok := attributes["time"]; ok {
		var err error
		if e.Time, err = time.Parse(time.RFC3339Nano, text); err != nil {
			return eventstore.Event{}, fmt.Errorf("attribute time %q is not a time of rfc 3339", truncate(text))
		}
	}
	content, ok := attributes["datacontenttype"]
	if !ok {
		content = contentJSON
	}
	var err error
	if e.Value, err = recordValue(content, data, base64Data); err != nil {
		return eventstore.Event{}, err
	}
	for _, name := range requiredAttributes[1:] {
		e.Headers = append(e.Headers, record.Header{Key: []byte(headerPrefix + name), Value: []byte(attributes[name])})
	}
	for _, name := range names {
		if name == "datacontenttype" || slices.Contains(requiredAttributes[:], name) || slices.Contains(serverAttributes[:], name) {
			continue
		}
		e.Headers = append(e.Headers, record.Header{Key: []byte(headerPrefix + name), Value: []byte(attributes[name])})
	}
	e.Headers = append(e.Headers, record.Header{Key: []byte(headerContentType), Value: []byte(content)})
	return e, nil
}

// recordValue returns the value of the record. JSON data is stored unchanged.
func recordValue(content string, data, base64Data []byte) ([]byte, error) {
	switch {
	case data != nil && base64Data != nil:
		return nil, errors.New("data and data_base64 exclude each other")
	case base64Data != nil:
		if base64Data[0] != '"' {
			return nil, errors.New("data_base64 must be a string")
		}
		text, err := unquote(base64Data)
		if err != nil {
			return nil, fmt.Errorf("data_base64: %w", err)
		}
		value, err := base64.StdEncoding.Strict().DecodeString(text)
		if err != nil {
			return nil, fmt.Errorf("data_base64: %w", err)
		}
		return value, nil
	case data == nil:
		return nil, nil
	case isJSON(content):
		return data, nil
	case data[0] == '"':
		text, err := unquote(data)
		if err != nil {
			return nil, fmt.Errorf("data: %w", err)
		}
		return []byte(text), nil
	default:
		return nil, fmt.Errorf("data of type %q must be a string, or be given as data_base64", truncate(content))
	}
}

// isJSON reports whether a media type is JSON.
func isJSON(content string) bool {
	media, _, _ := strings.Cut(content, ";")
	media = strings.ToLower(strings.TrimSpace(media))
	return media == contentJSON || strings.HasSuffix(media, "+json")
}

// appendEvent appends the event as a CloudEvent. If the record's value already is one (structured mode), that
// is used. A record without CloudEvents headers gets its position as id, and "record" as type.
func appendEvent(b []byte, topic string, e *broker.StreamEvent) []byte {
	if structured, ok := appendStructured(b, e); ok {
		return structured
	}
	b = append(b, `{"specversion":"1.0"`...)
	var hasID, hasType, hasSource, hasTime bool
	content := ""
	for i, header := range e.Headers {
		if string(header.Key) == headerContentType {
			content = string(header.Value)
			continue
		}
		name, ok := strings.CutPrefix(string(header.Key), headerPrefix)
		if !ok || !isAttribute(name) || slices.ContainsFunc(e.Headers[:i], func(earlier record.Header) bool {
			return bytes.Equal(earlier.Key, header.Key)
		}) {
			continue
		}
		switch name {
		case "specversion", "datacontenttype", "data", "sequence", "offset":
			continue // added below, or not an attribute
		case "id":
			hasID = true
		case "type":
			hasType = true
		case "source":
			hasSource = true
		case "time":
			hasTime = true
		}
		b = appendMember(b, name, string(header.Value))
	}
	offset := strconv.FormatInt(int64(e.Offset), 10)
	if !hasID {
		b = appendMember(b, "id", topic+"/"+strconv.Itoa(int(e.Partition))+"/"+offset)
	}
	if !hasType {
		b = appendMember(b, "type", "record")
	}
	if !hasSource {
		b = appendMember(b, "source", "/topics/"+topic)
	}
	if !hasTime {
		b = appendMember(b, "time", time.UnixMilli(e.Timestamp).UTC().Format(time.RFC3339Nano))
	}
	b = appendMember(b, "sequence", strconv.FormatInt(e.Version, 10))
	b = appendMember(b, "offset", offset)
	if content != "" {
		b = appendMember(b, "datacontenttype", content)
	}
	switch {
	case e.Value == nil:
	case (content == "" || isJSON(content)) && utf8.Valid(e.Value) && json.Valid(e.Value):
		b = append(append(b, `,"data":`...), e.Value...)
	default:
		b = append(b, `,"data_base64":"`...)
		b = append(base64.StdEncoding.AppendEncode(b, e.Value), '"')
	}
	return append(b, '}')
}

// appendStructured appends an event that a Kafka client has produced in structured mode, with its sequence
// and offset added. It returns false if the value is not such an event.
func appendStructured(b []byte, e *broker.StreamEvent) ([]byte, bool) {
	kind := ""
	for _, header := range e.Headers {
		if string(header.Key) == headerContentType {
			kind = string(header.Value)
		}
	}
	media, _, _ := strings.Cut(kind, ";")
	if !strings.EqualFold(strings.TrimSpace(media), contentEvent) || checkJSON(e.Value) != nil || e.Value[skipSpace(e.Value, 0)] != '{' {
		return b, false
	}
	start := len(b)
	b = append(b, '{')
	identified := false
	for name, value := range members(e.Value) {
		switch string(name) {
		case `"sequence"`, `"offset"`:
			continue
		case `"id"`:
			identified = true
		}
		b = append(append(append(append(b, name...), ':'), value...), ',')
	}
	if !identified {
		return b[:start], false
	}
	b = append(strconv.AppendInt(append(b, `"sequence":"`...), e.Version, 10), '"')
	b = append(strconv.AppendInt(append(b, `,"offset":"`...), int64(e.Offset), 10), '"', '}')
	return b, true
}

func appendMember(b []byte, name, text string) []byte {
	b = append(b, ',')
	b = httpserver.AppendString(b, name)
	b = append(b, ':')
	return httpserver.AppendString(b, text)
}

// truncate shortens text from a client for use in a response.
func truncate(s string) string {
	const limit = 100
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "") + "..."
}
