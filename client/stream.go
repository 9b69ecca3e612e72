package client

import (
	"context"
	"errors"
	"strconv"
	"time"
)

// Expected is the condition of an append: a version from 0, or one of the constants.
type Expected int64

// Conditions other than a version.
const (
	// ExpectNone: the stream has no event yet.
	ExpectNone Expected = -1
	// ExpectAny: no condition. The server recognizes repeated events only among the newest ones of the stream,
	// unless Config.WholeStreams is set.
	ExpectAny Expected = -2
	// ExpectExists: the stream has at least one event.
	ExpectExists Expected = -4
)

// String returns the condition in the format of the Expected-Version header.
func (e Expected) String() string {
	switch e {
	case ExpectNone:
		return "none"
	case ExpectAny:
		return "any"
	case ExpectExists:
		return "exists"
	default:
		return strconv.FormatInt(int64(e), 10)
	}
}

// An Attribute is a CloudEvents extension attribute: its name in lower-case letters
// and digits. In the log it is the record header "ce_" + name.
type Attribute struct {
	Name, Value string
}

// A DataFormat says how an event's data appears in the JSON of the HTTP API.
type DataFormat int

// The formats of data.
const (
	// FormatDefault is JSON if the content type is JSON or empty, and base64 otherwise.
	FormatDefault DataFormat = iota
	// FormatText is a string. The data must be UTF-8, with a content type that is not JSON.
	FormatText
	// FormatBinary is base64. The data may be any bytes, and the content type has no default.
	FormatBinary
)

// An Event is one event of a stream: a CloudEvent whose data is the record's value.
type Event struct {
	// ID is unique within the stream for its Source. A retry must have the same ID, Type and Data; see IsReusedID.
	ID string
	// Type says what happened, for example "order.placed".
	Type string
	// Source identifies the writer, for example "/services/order".
	Source string
	// Subject is what the event is about; "" leaves it out.
	Subject string
	// Time is the time at the writer; zero leaves it out.
	Time time.Time
	// ContentType is the media type of Data. Default: application/json.
	ContentType string
	// Extensions are further attributes, such as dataschema, in any order.
	Extensions []Attribute
	// Data is the record's value, nil for an event without data. JSON is stored byte for byte.
	Data []byte

	// Version and Offset are set on events that were read.
	Version int64
	Offset  int64
	// Record is the stored record with all its bytes, as a line for 'stela topic import'. It is nil without
	// ReadRequest.Records. An append ignores it.
	Record []byte

	// A read sets the remaining fields where necessary, so that the event can be appended to
	// another stream as it is.

	// Format says how Data appears to readers of the HTTP API.
	Format DataFormat
	// Typed names the extensions whose values are integers or booleans instead of strings.
	Typed []string
	// Unchecked allows attributes that CloudEvents forbids or that exceed the limits of the HTTP
	// API, as a Kafka producer may have stored them.
	Unchecked bool
}

// Extension returns an extension attribute, "" if there is none with that name.
func (e *Event) Extension(name string) string {
	for _, a := range e.Extensions {
		if a.Name == name {
			return a.Value
		}
	}
	return ""
}

// AppendResult is the position of the appended events, which are contiguous.
type AppendResult struct {
	FirstVersion int64
	LastVersion  int64
	Partition    int32
	FirstOffset  int64
	Duplicate    bool // the events were already stored; this is their original position
}

// LastOffset returns the offset of the last event that was appended.
func (a AppendResult) LastOffset() int64 { return a.FirstOffset + a.LastVersion - a.FirstVersion }

// A Stream is the events of one key of one topic with eventstore.enable.
type Stream struct {
	client *Client
	topic  string
	key    string
	// leaderWait is set by FailFast, and 0 otherwise.
	leaderWait time.Duration
	// warmOnly makes reads fail instead of waiting for the cluster's tier; see isCold.
	warmOnly bool
}

// warm returns the stream for the reads of a write, which must not depend on the tier.
func (s *Stream) warm() *Stream {
	return &Stream{client: s.client, topic: s.topic, key: s.key, warmOnly: true}
}

// isCold reports whether a node could not read the stored events.
func isCold(err error) bool {
	rejection, ok := errors.AsType[*StatusError](err)
	return ok && rejection.Kind == "storage"
}

// Stream returns the stream of a key. It sends no request.
func (c *Client) Stream(topic, key string) *Stream { return &Stream{client: c, topic: topic, key: key} }

// Append stores all events, or none and returns a *ConflictError if the stream does not meet the condition. Without a
// leader, and after an unknown outcome, it retries until ctx ends. The server recognizes repeated events by their ids:
// always if the condition is a version or ExpectNone, otherwise see ExpectAny. If ctx ends, the events may still be
// stored; see FailFast.
func (s *Stream) Append(ctx context.Context, expected Expected, events ...Event) (AppendResult, error) {
	if len(events) == 0 {
		return AppendResult{}, errors.New("append needs at least one event")
	}
	if s.client.tracer.On(ctx) {
		return s.appendTraced(ctx, expected, events)
	}
	return s.append(ctx, expected, events)
}

func (s *Stream) append(ctx context.Context, expected Expected, events []Event) (AppendResult, error) {
	if s.client.kafkaAppender == nil {
		return s.appendHTTP(ctx, expected, events, false)
	}
	at, conflict, known := s.client.kafkaAppender.append(ctx, s, expected, events)
	if conflict != nil {
		return AppendResult{}, conflict
	}
	if known == outcomeStored {
		return at, nil
	}
	return s.appendHTTP(ctx, expected, events, known == outcomeUnknown)
}

// ReadRequest says which events to read. The zero value reads the first 100 events.
type ReadRequest struct {
	// From is the first version to return; FromEnd starts at the newest one (with Backward).
	// A forward read from 0 begins at the start of a truncated stream. Any other read below the
	// start fails with a *TruncatedError.
	From    int64
	FromEnd bool
	// Backward returns the newest event first.
	Backward bool
	// Limit bounds the events, 1 to 10000. Default 100.
	Limit int
	// Until omits events that were stored after that time, to the millisecond; zero: no limit.
	Until time.Time
	// MinVersion waits until the stream has that version, 0 for its first event, or the call's context ends; nil: no
	// wait.
	MinVersion *int64
	// Records asks for Event.Record, which doubles the size of the responses.
	Records bool
}

// Read returns events and the stream's newest version. If there are fewer than the limit, the stream has no more. The
// error for a stream without events is ErrStreamNotFound.
func (s *Stream) Read(ctx context.Context, request ReadRequest) ([]Event, int64, error) {
	return s.ReadTypes(ctx, request)
}

// ReadTypes is like Read, but returns only events of the given types; without any it returns all.
// The limit counts the events that are returned.
func (s *Stream) ReadTypes(ctx context.Context, request ReadRequest, types ...string) (events []Event, version int64, err error) {
	err = s.skipTruncated(ctx, request, func(request ReadRequest) (err error) {
		events, version, err = s.read(ctx, request, types...)
		return err
	})
	return events, version, err
}

// skipTruncated calls read, and again with the stream's start if a forward read from 0 finds it truncated.
func (s *Stream) skipTruncated(ctx context.Context, request ReadRequest, read func(ReadRequest) error) error {
	fromStart := request.From == 0 && !request.FromEnd && !request.Backward
	for {
		err := read(request)
		if rejection, ok := errors.AsType[*StatusError](err); !ok || rejection.Kind != "stream-truncated" {
			return err
		}
		start, err := s.Start(ctx)
		if err != nil {
			return err
		}
		if !fromStart || start <= request.From {
			return &TruncatedError{Topic: s.topic, Key: s.key, Start: start}
		}
		request.From = start
	}
}

// All returns all events from the stream's start on, oldest first.
func (s *Stream) All(ctx context.Context) ([]Event, error) {
	var all []Event
	for from := int64(0); ; from = all[len(all)-1].Version + 1 { // versions may be missing after a loss was accepted
		events, version, err := s.Read(ctx, ReadRequest{From: from, Limit: 1000})
		if err != nil {
			return nil, err
		}
		all = append(all, events...)
		if len(events) == 0 || all[len(all)-1].Version >= version {
			return all, nil
		}
	}
}
