package client

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/stela-db/stela/internal/cloudevents"
)

// encodeEvents writes the events as a CloudEvents JSON batch.
func encodeEvents(events []Event) ([]byte, error) {
	const envelopeDepth = 2 // The batch and the event enclose the data.
	b := []byte{'['}
	for i := range events {
		if i > 0 {
			b = append(b, ',')
		}
		var err error
		if b, err = appendEvent(b, &events[i], envelopeDepth); err != nil {
			return nil, fmt.Errorf("event %d: %w", i, err)
		}
	}
	return append(b, ']'), nil
}

// check reports what the server would reject.
func (e *Event) check() error {
	if e.ID == "" || e.Type == "" || e.Source == "" {
		return fmt.Errorf("an event needs id, type and source; got id %q type %q source %q", e.ID, e.Type, e.Source)
	}
	if _, ok := cloudevents.FormatTime(e.Time); !ok {
		return fmt.Errorf("the time is in the year %d: expected 0 to 9999", e.Time.Year())
	}
	for i, a := range e.Extensions {
		if isReserved(a.Name) || !e.Unchecked && !cloudevents.IsName(a.Name) {
			return fmt.Errorf("extension attribute %q: expected 1 to %d lower-case letters and digits that CloudEvents and the server do not use themselves",
				a.Name, cloudevents.MaxNameBytes)
		}
		if slices.ContainsFunc(e.Extensions[:i], func(earlier Attribute) bool { return earlier.Name == a.Name }) {
			return fmt.Errorf("extension attribute %s is given twice", a.Name)
		}
		if e.isTyped(a.Name) && !cloudevents.ValidJSON([]byte(a.Value)) {
			return fmt.Errorf("extension attribute %s is listed in Typed, but %.100q is not an integer or a boolean", a.Name, a.Value)
		}
	}
	if err := e.checkData(); err != nil || e.Unchecked {
		return err
	}
	return e.checkValues()
}

func (e *Event) checkData() error {
	switch form := e.form(); {
	case e.Format < FormatDefault || e.Format > FormatBinary:
		return fmt.Errorf("unknown format %d of the data", e.Format)
	case e.Data == nil || form == cloudevents.FormBase64:
	case !utf8.Valid(e.Data):
		return errors.New("data is not valid utf-8: set Format to FormatBinary")
	case form == cloudevents.FormJSON && !cloudevents.ValidJSON(e.Data):
		return errors.New("data is not valid json")
	case form == cloudevents.FormText && cloudevents.IsJSON(e.contentType()):
		return errors.New("FormatText needs a ContentType that is not json, such as text/plain")
	}
	return nil
}

// checkValues returns an error if CloudEvents does not allow the value of an attribute.
func (e *Event) checkValues() error {
	for _, a := range [...]Attribute{{"id", e.ID}, {"type", e.Type}, {"source", e.Source}, {"subject", e.Subject}, {"datacontenttype", e.ContentType}} {
		if a.Value == "" {
			continue
		}
		if err := cloudevents.CheckValue(a.Name, a.Value); err != nil {
			return err
		}
	}
	for _, a := range e.Extensions {
		if e.isTyped(a.Name) && !cloudevents.IsLiteral(a.Value) {
			return fmt.Errorf("extension attribute %s is listed in Typed, but %.100q is not an integer of 32 bits or a boolean", a.Name, a.Value)
		}
		if err := cloudevents.CheckValue(a.Name, a.Value); err != nil {
			return err
		}
	}
	return nil
}

// conforms reports whether the HTTP API would accept the attributes from a writer.
func (e *Event) conforms() bool {
	const coreAttributes = 6 // These count towards the limit besides the extensions.
	return len(e.Extensions)+coreAttributes <= cloudevents.MaxAttributes &&
		max(len(e.Type), len(e.Source), len(e.Subject), len(e.ContentType)) <= cloudevents.MaxValueBytes &&
		!slices.ContainsFunc(e.Extensions, func(a Attribute) bool {
			return !cloudevents.IsName(a.Name) || len(a.Value) > cloudevents.MaxValueBytes
		}) && e.checkValues() == nil
}

// contentType returns the type that is stored, "" for none.
func (e *Event) contentType() string {
	if e.ContentType == "" && e.Data != nil && e.Format != FormatBinary {
		return cloudevents.JSON
	}
	return e.ContentType
}

func (e *Event) form() cloudevents.Form {
	switch e.Format {
	case FormatText:
		return cloudevents.FormText
	case FormatBinary:
		return cloudevents.FormBase64
	default:
		return cloudevents.DefaultForm(e.ContentType)
	}
}

func (e *Event) isTyped(name string) bool {
	return slices.Contains(e.Typed, name) && !cloudevents.IsCore(name)
}

func appendEvent(b []byte, e *Event, envelopeDepth int) ([]byte, error) {
	if err := e.check(); err != nil {
		return nil, err
	}
	b = append(b, `{"specversion":"1.0"`...)
	b = appendAttribute(b, "id", e.ID)
	b = appendAttribute(b, "type", e.Type)
	b = appendAttribute(b, "source", e.Source)
	if e.Subject != "" {
		b = appendAttribute(b, "subject", e.Subject)
	}
	if !e.Time.IsZero() {
		at, _ := cloudevents.FormatTime(e.Time)
		b = appendAttribute(b, "time", at)
	}
	if content := e.contentType(); content != "" {
		b = appendAttribute(b, "datacontenttype", content)
	}
	for _, a := range e.Extensions {
		if e.isTyped(a.Name) {
			b = append(appendName(b, a.Name), a.Value...)
		} else {
			b = appendAttribute(b, a.Name, a.Value)
		}
	}
	if e.Unchecked { // The server recognizes a copy by these attributes, and replaces them.
		b = append(b, `,"sequence":"0","offset":"0"`...)
	}
	switch form := e.form(); {
	case e.Data == nil:
	case form == cloudevents.FormText:
		b = appendAttribute(b, "data", string(e.Data))
	case form == cloudevents.FormJSON && cloudevents.CheckLimits(e.Data, cloudevents.MaxDepth-envelopeDepth) == nil:
		b = append(append(b, `,"data":`...), e.Data...)
	default:
		b = append(b, `,"data_base64":"`...)
		b = append(base64.StdEncoding.AppendEncode(b, e.Data), '"')
	}
	return append(b, '}'), nil
}

func appendAttribute(b []byte, name, value string) []byte {
	return appendQuoted(appendName(b, name), value)
}

func appendName(b []byte, name string) []byte {
	return append(appendQuoted(append(b, ','), name), ':')
}

func appendQuoted(b []byte, text string) []byte {
	quoted, _ := json.Marshal(text) // a string always marshals
	return append(b, quoted...)
}

// isReserved reports whether the name belongs to a field of Event or to the JSON format.
func isReserved(name string) bool {
	return cloudevents.IsCore(name) && name != "dataschema" ||
		name == "data" || name == "data_base64" || name == "sequence" || name == "offset"
}

// decodeEvents parses a batch and numbers the events that come without a version.
func decodeEvents(body []byte, request ReadRequest) ([]Event, error) {
	raw, err := splitArray(body)
	if err != nil {
		return nil, fmt.Errorf("parse events: %w", err)
	}
	events := make([]Event, 0, len(raw))
	for i, one := range raw {
		event, err := decodeReadEvent(one, request.Records)
		if err != nil {
			return nil, fmt.Errorf("parse event %d: %w", i, err)
		}
		if event.Version < 0 && !request.Backward {
			event.Version = request.From + int64(i)
		}
		events = append(events, event)
	}
	return events, nil
}

// splitArray returns the elements of a JSON array as parts of it. Parsing them checks their syntax.
func splitArray(array []byte) (elements []json.RawMessage, _ error) {
	parsed := gjson.ParseBytes(array)
	if !parsed.IsArray() || !bytes.HasSuffix(bytes.TrimSpace(array), []byte("]")) {
		return nil, errors.New("the body is not a json array")
	}
	parsed.ForEach(func(_, element gjson.Result) bool {
		elements = append(elements, array[element.Index:element.Index+len(element.Raw)])
		return true
	})
	return elements, nil
}

// decodeEvent parses one event. Kafka producers can store anything, so a value that is invalid is
// kept as well as possible: an error would make the whole stream unreadable.
func decodeEvent(raw []byte) (Event, error) { return decodeReadEvent(raw, false) }

func decodeReadEvent(raw []byte, hasRecord bool) (Event, error) {
	object := gjson.ParseBytes(raw)
	if !cloudevents.ValidJSON(raw) || !object.IsObject() {
		return Event{}, errors.New("the event is not a json object")
	}
	e := Event{Version: -1, Offset: -1}
	var data, base64Data json.RawMessage
	var err error
	object.ForEach(func(name, value gjson.Result) bool {
		switch {
		case name.Str == "data":
			data = []byte(value.Raw)
		case name.Str == "data_base64":
			base64Data = []byte(value.Raw)
		case name.Str == "@record" && hasRecord:
			e.Record = []byte(value.Raw)
		default:
			if err = e.setField(name.Str, value.Raw); err != nil {
				err = fmt.Errorf("attribute %s: %w", name.Str, err)
			}
		}
		return err == nil
	})
	if err != nil {
		return Event{}, err
	}
	slices.SortFunc(e.Extensions, func(a, b Attribute) int { return strings.Compare(a.Name, b.Name) })
	slices.Sort(e.Typed)
	e.setData(data, base64Data)
	e.Unchecked = !e.conforms()
	return e, nil
}

// setData sets the data from the members data and data_base64, which are nil if absent.
func (e *Event) setData(data, base64Data json.RawMessage) {
	isJSON := e.form() == cloudevents.FormJSON
	switch {
	case base64Data != nil && string(base64Data) != "null":
		if json.Unmarshal(base64Data, &e.Data) != nil {
			e.Data = []byte(textOf(string(base64Data)))
		}
		if isJSON {
			e.Format = FormatBinary
		}
	case isJSON:
		e.Data = data
	case data == nil || string(data) == "null":
	default:
		e.Data, e.Format = []byte(textOf(string(data))), FormatText
	}
}

// textOf returns the content of a JSON string, and any other JSON as it is written. The result is a copy, so that an
// attribute does not keep the whole event's text in memory.
func textOf(raw string) string {
	if raw[0] == '"' && !strings.Contains(raw, `\`) && utf8.ValidString(raw) {
		return strings.Clone(raw[1 : len(raw)-1])
	}
	var text string
	if raw[0] != '"' || json.Unmarshal([]byte(raw), &text) != nil {
		return strings.Clone(raw)
	}
	return text
}

func (e *Event) setField(name, raw string) error {
	if name == "specversion" || raw == "null" {
		return nil
	}
	text := textOf(raw)
	var err error
	switch name {
	case "id":
		e.ID = text
	case "type":
		e.Type = text
	case "source":
		e.Source = text
	case "subject":
		e.Subject = text
	case "time":
		e.Time, _ = cloudevents.ParseTime(text) // The node has replaced an invalid time.
	case "datacontenttype":
		e.ContentType = text
	case "sequence":
		e.Version, err = strconv.ParseInt(text, 10, 64)
	case "offset":
		e.Offset, err = strconv.ParseInt(text, 10, 64)
	default:
		name = strings.Clone(name)
		e.Extensions = append(e.Extensions, Attribute{Name: name, Value: text})
		if raw[0] != '"' {
			e.Typed = append(e.Typed, name)
		}
	}
	return err
}
