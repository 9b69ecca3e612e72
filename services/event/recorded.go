package event

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

// Record headers of an event.
const (
	HeaderSpecVersion = "ce_specversion"
	HeaderID          = "ce_id"
	HeaderType        = "ce_type"
	HeaderSource      = "ce_source"
	HeaderSubject     = "ce_subject"
	HeaderTime        = "ce_time"
	HeaderCorrelation = "ce_correlationid"
	HeaderCausation   = "ce_causationid"
	HeaderTraceParent = "ce_traceparent"
	HeaderContentType = "content-type"
)

// ErrUnreadable is wrapped by the error of a record that its topic's writer wrote and that cannot be decoded.
var ErrUnreadable = errors.New("malformed event")

// StoredEvent is a record of one of the topics. It has everything that a fold or a decision may depend on.
type StoredEvent struct {
	Topic     string
	Partition int32
	Offset    int64  // -1 in a draft, which is not in the log yet
	Stream    string // the record's key; "" if it has none
	Version   int64  // position in the stream, from 0; -1 without a stream

	ID          string // ce_id; ExternalID for a record without one
	Type        string
	Source      string
	Time        time.Time // ce_time, or the record's time
	Correlation string
	Causation   string
	TraceParent string

	// Data is the event. It is nil for foreign records and for types that this build does not know.
	Data Event
	// Foreign says that another program wrote the record. Its value is in Value.
	Foreign bool
	Value   []byte
}

// Headers returns the value of a record's last header with a name, as client.Record.LastHeader does.
type Headers func(name string) ([]byte, bool)

// Decode sets the fields from ID to Value from a record's headers and value. The position in the log must be set. The
// error wraps ErrUnreadable if the topic's writer wrote an invalid event.
func (s *StoredEvent) Decode(headers Headers, value []byte) error {
	decoder, _ := DecoderOf(s.Topic)
	return s.DecodeBy(decoder, headers, value)
}

// usualAttributeBytes fits three UUIDs, a type, a source and a time.
const usualAttributeBytes = 192

// DecodeBy is Decode with another decoder.
func (s *StoredEvent) DecodeBy(decoder Decoder, headers Headers, value []byte) error {
	// The attributes share one allocation.
	var all strings.Builder
	all.Grow(usualAttributeBytes)
	text := func(name string) string {
		v, _ := headers(name)
		all.Write(v)
		return all.String()[all.Len()-len(v):]
	}
	s.ID, s.Type, s.Source = text(HeaderID), text(HeaderType), text(HeaderSource)
	s.Correlation, s.Causation, s.TraceParent = text(HeaderCorrelation), text(HeaderCausation), text(HeaderTraceParent)
	s.Value = value
	if writer, ok := strings.CutPrefix(s.Source, Source("")); !ok || writer != decoder.Writer {
		s.Foreign = true
		s.ID = ExternalID(s.Topic, s.Partition, s.Offset)
		return nil
	}
	if s.ID == "" || s.Type == "" {
		return fmt.Errorf("%s partition %d offset %d: no %s or %s: %w", s.Topic, s.Partition, s.Offset, HeaderID, HeaderType, ErrUnreadable)
	}
	at, err := time.Parse(time.RFC3339Nano, text(HeaderTime))
	if err != nil {
		return fmt.Errorf("%s partition %d offset %d: %s: %w: %w", s.Topic, s.Partition, s.Offset, HeaderTime, err, ErrUnreadable)
	}
	s.Time = at.UTC()
	read, known := decoder.Types[s.Type]
	if !known {
		return nil
	}
	if s.Data, err = read(value); err != nil {
		return fmt.Errorf("%s partition %d offset %d: %w: %w", s.Topic, s.Partition, s.Offset, err, ErrUnreadable)
	}
	return nil
}

// A Draft is an event that is not in the log yet.
type Draft struct {
	ID          string
	Source      string
	Subject     string
	Time        time.Time
	Correlation string
	Causation   string
	TraceParent string
	Data        Event
}

// Encode returns the event's JSON.
func (d *Draft) Encode() ([]byte, error) {
	data, err := json.Marshal(d.Data)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", d.Data.EventType(), err)
	}
	return data, nil
}
