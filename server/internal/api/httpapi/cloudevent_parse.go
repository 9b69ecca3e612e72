package httpapi

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/cloudevents"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// The media types of events.
const (
	contentBatch = "application/cloudevents-batch+json"
	contentEvent = cloudevents.Structured
)

const (
	// maxCopiedAttributes bounds the attributes of a copy, which may stem from a Kafka record.
	maxCopiedAttributes = 1024
	// maxBatchAttributes bounds the memory of a parsed batch. Only copies can reach it.
	maxBatchAttributes = 70_000
	// maxIDBytes bounds an event's id.
	maxIDBytes = broker.MaxEventIDBytes
)

// Record headers in the CloudEvents binding for Kafka, binary mode.
const (
	headerPrefix      = "ce_"
	headerContentType = "content-type"
)

// requiredAttributes are the attributes that every event must have. They become headers in this order, except
// the id, which the broker writes.
var requiredAttributes = [...]string{"id", "specversion", "type", "source"}

// serverAttributes are added by the server when events are read.
var serverAttributes = [...]string{"sequence", "offset"}

// An attribute is an attribute of an event as its writer sent it.
type attribute struct {
	name, text string
	// raw is the value as it was written in JSON. It is nil in binary mode.
	raw []byte
}

// typed reports whether the value is JSON other than a string.
func (a *attribute) typed() bool { return a.raw != nil && a.raw[0] != '"' }

// A sentEvent is an event of a request that has not been checked yet.
type sentEvent struct {
	attributes []attribute // in their original order
	value      []byte      // nil without data
	form       cloudevents.Form
}

// parseEvents parses a batch, or with single one event. The result refers to body. Errors say which event is
// invalid and why.
func parseEvents(body []byte, single bool) ([]eventstore.Event, error) {
	body, err := decodeJSON(body)
	if err != nil {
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
	return parseBatch(body)
}

// decodeJSON returns a body as valid JSON in UTF-8.
func decodeJSON(body []byte) ([]byte, error) {
	body = bytes.TrimPrefix(body, []byte(charset.ByteOrderMark))
	return body, checkJSON(body)
}

// parseBatch parses a valid JSON array of events.
func parseBatch(array []byte) ([]eventstore.Event, error) {
	var events []eventstore.Event
	seen, headers := map[string]int{}, 0
	for element := range elements(array) {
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
		if headers += len(e.Headers); headers > maxBatchAttributes {
			return nil, fmt.Errorf("more than %d attributes in one append; send fewer events", maxBatchAttributes)
		}
		identity := e.ID + "\x00" + sourceOf(&e)
		if at, ok := seen[identity]; ok {
			return nil, fmt.Errorf("event %d has the id of event %d, and its source", len(events), at)
		}
		seen[identity] = len(events)
		events = append(events, e)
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
	var sent sentEvent
	var data, base64Data []byte
	for quoted, value := range objectMembers(object) {
		var err error
		switch name := unquote(quoted); {
		case name == "data" && data != nil, name == "data_base64" && base64Data != nil:
			err = fmt.Errorf("%s is given twice", name)
		case name == "data":
			data = value
		case name == "data_base64":
			base64Data = value
		default:
			err = sent.add(attribute{name: name, text: textOf(value), raw: value})
		}
		if err != nil {
			return eventstore.Event{}, err
		}
	}
	// The specification treats null as absent.
	sent.attributes = slices.DeleteFunc(sent.attributes, func(a attribute) bool { return string(a.raw) == "null" })
	if string(base64Data) == "null" {
		base64Data = nil
	}
	if err := sent.setData(data, base64Data); err != nil {
		return eventstore.Event{}, err
	}
	return sent.build()
}

// textOf returns the content of a JSON string, and any other valid JSON as it is written.
func textOf(value []byte) string {
	if value[0] == '"' {
		return unquote(value)
	}
	return string(value)
}

func (s *sentEvent) add(a attribute) error {
	if _, ok := s.get(a.name); ok {
		return fmt.Errorf("attribute %s is given twice", truncate(a.name))
	}
	if len(s.attributes) == maxCopiedAttributes {
		return fmt.Errorf("more than %d attributes", cloudevents.MaxAttributes)
	}
	s.attributes = append(s.attributes, a)
	return nil
}

func (s *sentEvent) get(name string) (text string, ok bool) {
	for i := range s.attributes {
		if s.attributes[i].name == name {
			return s.attributes[i].text, true
		}
	}
	return "", false
}

// isCopy reports whether the event was read from a stream: it has both of the server's attributes,
// in the server's format. Kafka producers can store events that break the specification, and such
// events can be copied too.
func (s *sentEvent) isCopy() bool {
	for _, name := range serverAttributes {
		text, _ := s.get(name)
		if n, err := parseVersion(text); err != nil || strconv.FormatInt(n, 10) != text {
			return false
		}
	}
	return true
}

// setData sets the record's value from the members data and data_base64, which are nil if absent.
// JSON data is stored unchanged.
func (s *sentEvent) setData(data, base64Data []byte) error {
	content, declared := s.get("datacontenttype")
	isJSON := cloudevents.DefaultForm(content) == cloudevents.FormJSON
	if string(data) == "null" && (base64Data != nil || !isJSON) {
		data = nil
	}
	switch {
	case data != nil && base64Data != nil:
		return errors.New("data and data_base64 exclude each other")
	case base64Data != nil:
		value, err := decodeBase64(base64Data)
		s.value, s.form = value, cloudevents.FormBase64
		return err
	case data == nil:
	case isJSON:
		s.value, s.form = data, cloudevents.FormJSON
		if !declared { // The JSON format implies this type, but a Kafka consumer must be told.
			s.attributes = append(s.attributes, attribute{name: "datacontenttype", text: contentJSON})
		}
	case data[0] == '"':
		text := textOf(data)
		if hasLoneSurrogate(data, text) && !s.isCopy() {
			return errors.New("data has half of a surrogate pair: send it as data_base64")
		}
		s.value, s.form = []byte(text), cloudevents.FormText
	case s.isCopy():
		s.value, s.form = data, cloudevents.FormJSON
	default:
		return fmt.Errorf("data of type %q must be a string, or be given as data_base64", truncate(content))
	}
	return nil
}

func decodeBase64(quoted []byte) ([]byte, error) {
	if quoted[0] != '"' {
		return nil, errors.New("data_base64 must be a string")
	}
	value, err := base64.StdEncoding.Strict().DecodeString(textOf(quoted))
	if err != nil {
		return nil, fmt.Errorf("data_base64: %w", err)
	}
	return value, nil
}

// conform repairs what programs commonly send against the specification, where that loses nothing. A
// number that CloudEvents has no type for becomes a string, which every SDK can read.
func (s *sentEvent) conform() {
	s.attributes = slices.DeleteFunc(s.attributes, func(a attribute) bool { return a.name == "subject" && a.text == "" })
	for i := range s.attributes {
		a := &s.attributes[i]
		isNumber := a.typed() && (a.raw[0] == '-' || a.raw[0] >= '0' && a.raw[0] <= '9')
		if isNumber && (a.name == "id" || a.name == "subject" || !cloudevents.IsCore(a.name) && !cloudevents.IsLiteral(a.text)) {
			a.raw = nil
		}
	}
}

// check returns an error if the attributes break the specification or a limit.
func (s *sentEvent) check() error {
	count := 0
	for i := range s.attributes {
		a := &s.attributes[i]
		if err := a.check(); err != nil {
			return err
		}
		if a.name == "specversion" && a.text != "1.0" {
			return fmt.Errorf("specversion %q, wanted 1.0", truncate(a.text))
		}
		if a.name != "datacontenttype" {
			count++
		}
	}
	if count > cloudevents.MaxAttributes {
		return fmt.Errorf("more than %d attributes", cloudevents.MaxAttributes)
	}
	return nil
}

func (a *attribute) check() error {
	switch {
	case !cloudevents.IsName(a.name):
		return fmt.Errorf("attribute name %q: lower-case letters and digits only, at most %d", truncate(a.name), cloudevents.MaxNameBytes)
	case slices.Contains(serverAttributes[:], a.name):
		return fmt.Errorf("attribute %s is set by the server: give yours another name", a.name)
	case len(a.text) > cloudevents.MaxValueBytes:
		return fmt.Errorf("attribute %s has %d bytes, limit %d", a.name, len(a.text), cloudevents.MaxValueBytes)
	case !a.typed() && hasLoneSurrogate(a.raw, a.text):
		return fmt.Errorf("attribute %s has half of a surrogate pair", a.name)
	case !a.typed():
		return cloudevents.CheckValue(a.name, a.text)
	case cloudevents.IsCore(a.name):
		return fmt.Errorf("attribute %s must be a string", a.name)
	case a.name == "tags" && a.raw[0] == '[':
		return errors.New(`attribute tags must be one string such as "course:c1,student:s1", because CloudEvents has no lists`)
	case !cloudevents.IsLiteral(a.text):
		return fmt.Errorf("attribute %s must be a string, a number or a boolean", a.name)
	}
	return nil
}

// build checks the event and returns it in the form in which it is stored.
func (s *sentEvent) build() (eventstore.Event, error) {
	e := eventstore.Event{Value: s.value, Headers: make([]record.Header, 0, len(s.attributes)+1)}
	add := func(key, value string) {
		e.Headers = append(e.Headers, record.Header{Key: []byte(key), Value: []byte(value)})
	}
	for _, name := range requiredAttributes {
		switch text, _ := s.get(name); {
		case text == "":
			return eventstore.Event{}, fmt.Errorf("attribute %s is missing", name)
		case name == "id":
			e.ID = text
		default:
			add(headerPrefix+name, text)
		}
	}
	if len(e.ID) > maxIDBytes {
		return eventstore.Event{}, fmt.Errorf("attribute id has %d bytes, limit %d", len(e.ID), maxIDBytes)
	}
	if !s.isCopy() {
		s.conform()
		if err := s.check(); err != nil {
			return eventstore.Event{}, err
		}
	}
	var typed []string
	for _, a := range s.attributes {
		if a.name == "datacontenttype" || slices.Contains(requiredAttributes[:], a.name) || slices.Contains(serverAttributes[:], a.name) {
			continue
		}
		add(headerPrefix+a.name, a.text)
		if a.name == "time" {
			e.Time, _ = cloudevents.ParseTime(a.text)
		}
		if a.typed() && !cloudevents.IsCore(a.name) {
			typed = append(typed, a.name)
		}
	}
	content, _ := s.get("datacontenttype")
	if content != "" {
		add(headerContentType, content)
	}
	if typed != nil {
		add(cloudevents.HeaderTyped, strings.Join(typed, ","))
	}
	if s.value != nil && s.form.NeedsHeader(content) {
		add(cloudevents.HeaderData, string(s.form))
	}
	return e, nil
}
