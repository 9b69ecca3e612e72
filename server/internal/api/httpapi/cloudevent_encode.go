package httpapi

import (
	"bytes"
	"encoding/base64"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/cloudevents"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/events/tags"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// maxReadDepth bounds the nesting of data that is returned as JSON. It leaves room for the
// enclosing response within the 10,000 levels that Go's parser accepts.
const maxReadDepth = 9990

// appendEvent appends the record as a CloudEvent. If the record's value already is one (structured
// mode), that is used. A record without CloudEvents headers gets its position as id, and "record"
// as type. Of several headers with one name, the last counts.
func appendEvent(b []byte, topic string, e *broker.StreamEvent) []byte {
	var content, typed string
	var form cloudevents.Form
	for _, header := range e.Headers {
		switch string(header.Key) {
		case headerContentType:
			content = string(header.Value)
		case cloudevents.HeaderTyped:
			typed = string(header.Value)
		case cloudevents.HeaderData:
			form = cloudevents.Form(header.Value)
		}
	}
	if form == "" && cloudevents.MediaType(content) == contentEvent {
		if structured, ok := appendStructured(b, topic, e); ok {
			return structured
		}
	}
	w := eventWriter{b: append(b, `{"specversion":"1.0"`...), names: make([]string, 0, len(e.Headers))}
	for i, header := range e.Headers {
		name, ok := strings.CutPrefix(string(header.Key), headerPrefix)
		if !ok || !cloudevents.IsName(name) || name == "specversion" || name == "datacontenttype" || name == "data" {
			continue
		}
		if slices.ContainsFunc(e.Headers[i+1:], func(later record.Header) bool { return bytes.Equal(later.Key, header.Key) }) {
			continue
		}
		a := attribute{name: name, text: string(header.Value)}
		if typed != "" && slices.Contains(strings.Split(typed, ","), name) && checkJSON(header.Value) == nil {
			a.raw = header.Value
		}
		w.add(a)
	}
	if !w.has("id") {
		w.b = strconv.AppendInt(append(openMember(w.b, "id", topic), '/'), int64(e.Partition), 10)
		w.b = append(strconv.AppendInt(append(w.b, '/'), int64(e.Offset), 10), '"')
	}
	w.finish(topic, e, true)
	if content != "" {
		w.b = appendMember(w.b, "datacontenttype", content)
	}
	if form == "" {
		form = cloudevents.DefaultForm(content)
	}
	return append(appendData(w.b, e.Value, form), '}')
}

// appendData appends a record's value in the given form, or in base64 if it does not have that form.
func appendData(b, value []byte, form cloudevents.Form) []byte {
	switch {
	case value == nil:
		return b
	case form == cloudevents.FormText && utf8.Valid(value):
		return httpserver.AppendString(append(b, `,"data":`...), value)
	case form == cloudevents.FormJSON && utf8.Valid(value) && cloudevents.ValidJSON(value) &&
		(len(value) <= 2*maxReadDepth || !errors.Is(cloudevents.CheckLimits(value, maxReadDepth), cloudevents.ErrTooDeep)):
		return append(append(b, `,"data":`...), value...)
	}
	b = append(b, `,"data_base64":"`...)
	return append(base64.StdEncoding.AppendEncode(b, value), '"')
}

// appendStructured appends an event that a Kafka client has produced in structured mode. It returns
// false if the value has no id or its data is ambiguous.
func appendStructured(b []byte, topic string, e *broker.StreamEvent) ([]byte, bool) {
	if checkJSON(e.Value) != nil || e.Value[skipSpace(e.Value, 0)] != '{' {
		return b, false
	}
	w := eventWriter{b: b}
	hasData := false
	for quoted, value := range objectMembers(e.Value) {
		a := attribute{name: textOf(quoted), raw: value}
		switch {
		case string(value) == "null":
		case a.name == "data" || a.name == "data_base64":
			if hasData || a.name == "data_base64" && !isBase64(value) {
				return b, false
			}
			hasData = true
		default:
			a.text = textOf(value)
		}
		if w.add(a); len(w.names) > maxCopiedAttributes {
			return b, false
		}
	}
	if !w.has("id") {
		return b, false
	}
	w.add(attribute{name: "specversion", text: "1.0"})
	w.finish(topic, e, false)
	w.b[len(b)] = '{' // It replaces the comma before the first member.
	return append(w.b, '}'), true
}

func isBase64(quoted []byte) bool {
	_, err := decodeBase64(quoted)
	return err == nil
}

// An eventWriter writes the attributes of a stored event. Kafka producers can store anything, so it
// repairs what would keep a reader from parsing the event.
type eventWriter struct {
	b     []byte
	names []string // of the members in b
	// invalidTime is the stored time if it could not be parsed.
	invalidTime string
}

func (w *eventWriter) has(name string) bool { return slices.Contains(w.names, name) }

// add writes an attribute, unless it is null, was written before or belongs to the server.
func (w *eventWriter) add(a attribute) {
	if w.has(a.name) || slices.Contains(serverAttributes[:], a.name) || string(a.raw) == "null" && a.name != "data" ||
		a.text == "" && slices.Contains(requiredAttributes[:], a.name) {
		return
	}
	if a.name == "time" {
		if _, ok := cloudevents.ParseTime(a.text); !ok {
			at, err := time.Parse(time.RFC3339Nano, a.text) // It accepts more, such as a decimal comma.
			text, ok := cloudevents.FormatTime(at)
			if err != nil || !ok {
				w.invalidTime = a.text
				return
			}
			a.text = text
		}
	}
	w.names = append(w.names, a.name)
	if a.raw == nil || cloudevents.IsCore(a.name) {
		w.b = appendMember(w.b, a.name, a.text)
		return
	}
	w.b = append(append(httpserver.AppendString(append(w.b, ','), a.name), ':'), a.raw...)
}

// finish adds the required attributes that are missing, and those of the server. The record's
// timestamp replaces an invalid time and, with needsTime, a missing one.
func (w *eventWriter) finish(topic string, e *broker.StreamEvent, needsTime bool) {
	if !w.has("type") {
		w.b = appendMember(w.b, "type", tags.DefaultType)
	}
	if !w.has("source") {
		w.b = appendMember(w.b, "source", "/topics/"+topic)
	}
	if !w.has("time") && (needsTime || w.invalidTime != "") {
		// This fails for a year that RFC 3339 cannot express.
		if b, err := time.UnixMilli(e.Timestamp).UTC().AppendText(append(w.b, `,"time":"`...)); err == nil {
			w.b = append(b, '"')
		}
	}
	if w.invalidTime != "" {
		w.add(attribute{name: cloudevents.OriginalTime, text: w.invalidTime})
	}
	w.b = strconv.AppendInt(append(w.b, `,"sequence":"`...), e.Version, 10)
	w.b = append(strconv.AppendInt(append(w.b, `","offset":"`...), int64(e.Offset), 10), '"')
}

func appendMember(b []byte, name, text string) []byte {
	b = append(b, ',')
	b = httpserver.AppendString(b, name)
	b = append(b, ':')
	return httpserver.AppendString(b, text)
}

// openMember is appendMember without the closing quote.
func openMember(b []byte, name, text string) []byte {
	b = appendMember(b, name, text)
	return b[:len(b)-1]
}

// appendTopicEvent is appendEvent with the attributes that name the event's stream and partition.
// They replace attributes of the same names that the writer has set.
func appendTopicEvent(b []byte, topic string, e *subscription.Event) []byte {
	start := len(b)
	b = appendEvent(b, topic, &e.StoredEvent)
	// The first search is several times as fast as the second, because JSON is full of quotes.
	if bytes.Contains(b[start:], []byte(`partition`)) && bytes.Contains(b[start:], []byte(`"partition`)) {
		object := bytes.Clone(b[start:])
		b = append(b[:start], '{')
		for name, value := range objectMembers(object) {
			if !slices.Contains([]string{`"partition"`, `"partitionkey"`, `"partitionkeybase64"`}, string(name)) {
				b = append(append(append(append(b, name...), ':'), value...), ',')
			}
		}
	}
	b = appendMember(b[:len(b)-1], "partition", strconv.Itoa(int(e.Partition)))
	b = appendMember(b, "partitionkey", string(e.Key))
	if !utf8.Valid(e.Key) {
		b = appendMember(b, "partitionkeybase64", base64.StdEncoding.EncodeToString(e.Key))
	}
	return append(b, '}')
}

// addRecord adds the record to the event at the end of b. As the last member, it overrides one that a producer wrote.
func addRecord(b, key []byte, e *broker.StreamEvent) []byte {
	line := lineOf(&subscription.Event{StoredEvent: *e, Key: key})
	if _, isMarker := line.Marker(); isMarker {
		// A read leaves out the hidden events, so in a copy the marker would hide others.
		line.Version, line.Effect = e.Version, recordline.NoEffect
	}
	return append(line.Append(append(b[:len(b)-1], `,"@record":`...)), '}')
}
